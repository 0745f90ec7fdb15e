package advice

// The kinds of failed calls and connections. Package errcode sends them to other programs.
const (
	// OtherCluster is a connection to [Values.Member] at which a member of another cluster has answered. The reason may
	// have one of the next two kinds.
	OtherCluster Kind = "other-cluster"
	// ClusterIDDiffers is a call from a member whose cluster has another id.
	ClusterIDDiffers Kind = "cluster-id-differs"
	// OriginDiffers is a call from a member whose cluster has the same id, but another origin.
	OriginDiffers Kind = "origin-differs"
	// NeedsTLS is a plain connection to a member that requires TLS.
	NeedsTLS Kind = "needs-tls"
	// SecretsDiffer is a handshake from [Values.Caller] to [Values.Member], which have no secret in common.
	SecretsDiffer Kind = "secrets-differ"
	// NoUsers is a call to a new member that cannot check permissions yet.
	NoUsers Kind = "no-users"
	// NotInNamespace is a call that would leave a namespace.
	NotInNamespace Kind = "not-in-namespace"

	// Waits is a member that runs, but takes no part in its cluster. The next three kinds also say why.
	Waits Kind = "waits"
	// ReadsArchive is the only initial member of a cluster, which has no data and looks for them in its archive.
	ReadsArchive Kind = "reads-archive"
	// WaitsWithDamage is a member whose files are damaged, and that waits until its cluster replaces it.
	WaitsWithDamage Kind = "waits-with-damage"
	// WaitsWithOrder is a member that has an order to rebuild its cluster, and does not start on its files.
	WaitsWithOrder Kind = "waits-with-order"
)

func callRows() []row {
	return []row{
		{kind: OtherCluster, steps: examineOtherCluster},
		{
			kind: ClusterIDDiffers,
			remedy: says(": check that both were started with the same list of members and the same token, " +
				"and that each member runs on a data directory of its own cluster"),
		},
		{
			kind: OriginDiffers,
			remedy: says(": decide which data to keep (docs/recovery.md#split-brain); " +
				"stop the member that you give up, and run `coordd rejoin` on its machine"),
		},
		{
			kind:   NeedsTLS,
			remedy: says(": start this one with the --secret-file of the cluster, or with certificates and https"),
		},
		{kind: SecretsDiffer, steps: shareSecret},
		{kind: NoUsers, remedy: says(": ask another member"), steps: awaitCatchUp},
		{kind: NotInNamespace, remedy: says("; use a client without one")},
		{kind: Waits, steps: fixWait},
		{kind: ReadsArchive, steps: fixWait},
		{kind: WaitsWithDamage, steps: fixWait},
		{kind: WaitsWithOrder, steps: fixWait},
	}
}

// examineOtherCluster names [Values.Command], if that is set, which runs doctor at the member's client URLs.
func examineOtherCluster(v Values) []Step {
	text := "A member of another cluster runs at the address of " + v.Member + ", for example from an old disk. " +
		"Its log says whether it stands aside."
	if v.Command != "" {
		text += " To examine it:"
	}
	return []Step{{text, v.Command}}
}

// shareSecret advises only the secret of [Values.Model], because that of a minority may have been removed after a leak.
func shareSecret(v Values) []Step {
	text := "Give " + v.Member + " the same --secret-file as " + v.Model + ", like most voters, and restart " + v.Member +
		" (docs/secret.md). Only if the secret of " + v.Model + " has leaked, follow " +
		"docs/secret.md#a-lost-or-leaked-secret instead."
	if v.Model == "" {
		text = "Neither " + v.Caller + " nor " + v.Member + " is known to have the secret of most voters. Copy no file " +
			"before you know which one is current, since the other may have leaked. `coordd secret list FILE` shows the " +
			"ids on each machine (docs/secret.md)."
	}
	return []Step{{Text: text + " But if another cluster now uses one of these machines, leave it alone, and follow " +
		"docs/backup.md#two-clusters-list-the-same-member."}}
}

func awaitCatchUp(Values) []Step {
	return []Step{{Text: "Its member runs. Wait until it has caught up, and ask the other members for its progress."}}
}

func fixWait(v Values) []Step {
	return []Step{{Text: "If this lasts, fix the reason why " + v.Member + " must wait. The log has the details. " +
		"A member then continues automatically, so a restart does not help."}}
}
