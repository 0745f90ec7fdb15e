package clients

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// operator runs commands for a cluster with a secret, in a folder with that file.
type operator struct {
	t     *testing.T
	dir   string
	store *cluster.Cluster
}

func newOperator(t *testing.T, members int, flags ...string) *operator {
	t.Parallel()
	o := &operator{t: t, dir: t.TempDir()}
	file, secure := filepath.Join(o.dir, "secret"), strings.NewReplacer("http:", "https:").Replace
	run(t, cluster.Program(t), "secret", "new", file)
	o.store = cluster.PrepareWith(t, members, func(m *cluster.Member) { m.ClientURL, m.PeerURL = secure(m.ClientURL), secure(m.PeerURL) },
		append(flags, "--secret-file="+file)...)
	o.store.Start(t)
	o.await("coordd lease owners", "") // needs the format level
	return o
}

// try returns an error unless a script succeeds with an output that matches a pattern.
func (o *operator) try(script, pattern string) error {
	cmd := command(o.t, "bash", "-c", `coordd() { "$0" "$@"; }; `+script, cluster.Program(o.t))
	address := strings.TrimPrefix(o.store.Endpoints()[0], "https://")
	cmd.Dir, cmd.Env = o.dir, append(os.Environ(), "no_proxy=*", "AT="+address, "COORDD_ENDPOINTS="+address,
		"COORDD_SECRET_FILE=secret", "COORDD_DIAL_TIMEOUT=1m", "COORDD_COMMAND_TIMEOUT=1m")
	out, err := cmd.CombinedOutput()
	if err != nil || !regexp.MustCompile("(?s)"+pattern).Match(out) {
		return errors.Join(err, errors.New(script+": want "+pattern+", got\n"+string(out)))
	}
	return nil
}

func (o *operator) want(script, pattern string) {
	o.t.Helper()
	if err := o.try(script, pattern); err != nil {
		o.t.Error(err)
	}
}

func (o *operator) await(script, pattern string) {
	o.t.Helper()
	cluster.Eventually(o.t, waitTimeout, func() error { return o.try(script, pattern) })
}

func TestCredentialsAreRenewedAndRevoked(t *testing.T) {
	o := newOperator(t, 1)
	o.want("coordd credentials shop --prefix /shop/ --out shop", "^Wrote.*read and write below /shop/")
	o.want("coordd put /shop/k v --ttl 1h --credentials shop && coordd lock /shop/l --credentials shop echo held", "OK.*held")
	o.want("! coordd put /blog/k v --credentials shop", `user "shop" has no role that permits this`)
	o.want("coordd user get shop --detail", "Credentials: issued")
	o.want("coordd user get shop --detail --credentials shop", "/shop/")
	o.want("coordd status --credentials shop && coordd top --interval 100ms && coordd bench put --operations 2", "healthy")
	o.want("coordd endpoint status --cluster --secret-file <(cat secret)", "https://")
	for _, c := range []string{"get k", "status", "doctor", "top", "endpoint status", "endpoint health", "snapshot save x", "lock l", "watch k", "bench put"} {
		o.want("! coordd "+c+" --secret-file=", "--credentials.*--secret-file")
	}
	o.want("! coordd get k --secret-file= --endpoints https://$AT", "--credentials.*--secret-file")
	o.want("! coordd make-mirror $AT", "--dest-credentials.*--dest-secret-file")
	o.want("! coordd make-mirror $AT --prefix /shop/ --dest-prefix /shop/copy/ --dest-credentials shop", "overlap in one cluster")
	o.want("cp -r shop old && COORDD_CREDENTIALS=shop coordd credentials shop --out shop && ! cmp {old,shop}/cert.pem", "below /shop/")
	o.want("coordd get /shop/k --credentials old && coordd snapshot save s.db", "\nv\n")
	o.want("! coordd credentials shop --revoke --credentials shop", "role root")
	o.want("coordd credentials shop --revoke && coordd credentials shop --out shop && coordd get /shop/k --credentials shop", "Revoked")
	o.want("! coordd get /shop/k --credentials old", "probably revoked")
	o.want("! coordd status --credentials old", "probably revoked[^\n]*\n$")
	o.want("coordd user delete shop && coordd credentials shop --prefix /shop/ --out new && ! coordd get k --credentials shop", "was deleted")
	o.want("coordd snapshot restore s.db --data-dir a", "valid again.*shop")
	o.want("coordd auth disable && coordd credentials shop --out shop", "Rights: +everything, because authentication is off")
	m := o.store.Members[0]
	m.Stop()
	m.Use(cluster.Program(t), "--force-new-cluster")
	m.Restart(t)
	if m.Stop(); !strings.Contains(m.Log(), "are valid again") {
		t.Error("--force-new-cluster does not warn")
	}
}

func TestCredentialsGrantNothingByAccident(t *testing.T) {
	o := newOperator(t, 1)
	o.want("coordd credentials root --out root && coordd user get root --detail --credentials root", "the role root.*issued")
	o.want("! coordd credentials shop --prefix /shop/ --out root && ! coordd user get shop", `credentials of the user "root"`)
	o.want("coordd role add ops && coordd role grant-permission ops readwrite / --prefix", "")
	o.want("! coordd credentials ops --prefix /ops/ --out ops", "has another permission")
	o.want("! coordd put k v --credentials=", "set --credentials")
	o.want("coordd credentials ops --out ops && ! coordd get /k --credentials ops", "may use no key")
	o.want("coordd credentials view --prefix /a/ --read-only --out view && ! coordd put /a/k v --credentials view", "permission denied")
	o.want("coordd user add admin:pw && coordd user grant-role admin root && export ETCDCTL_USER=admin ETCDCTL_PASSWORD=pw && "+
		"! coordd put /a/k v --credentials view && coordd put /a/k v --credentials view --user admin", "permission denied.*OK")
	o.want("! coordd credentials view --prefix /a/ --out view", "has the permission READ")
	o.want("coordd credentials view --prefix /b/ --out view", "read below /a/; read and write below /b/")
	o.want("! coordd credentials view --read-only --out view", "in spite of --read-only")
	o.want("coordd credentials ops --role view --out ops && ! coordd credentials view --prefix /c/ --out view", `user "ops" has it`)
	o.want("! coordd credentials x --role typo --out x && ! coordd user get x", `role "typo"`)
	o.want("coordd credentials t --prefix /tenants/t/ --out t && coordd tenant add t --keys 9 --no-password", "Tenant t")
	o.want("coordd credentials t --prefix /tenants/t/ --out t && ! coordd credentials t --prefix /more/ --out t", "is a tenant")
	o.want("coordd credentials edge --proxy edge.example --out edge && ls edge && ! coordd get k --credentials edge", "server-key.pem.*--user")
}

func TestCredentialsDoNotIncludeNeighbors(t *testing.T) {
	o := newOperator(t, 1)
	o.want("! coordd credentials shop --prefix /shop --out shop && ! coordd user get shop && ! ls shop", "end it with a slash")
	o.want("coordd role add shop && coordd role grant-permission shop readwrite /shop --prefix", "")
	o.want("coordd credentials shop --role shop --out shop", "read and write all keys that begin with /shop\n")
	o.want("coordd credentials shop --prefix /shop --out shop", "not revoked by this renewal")
}

func TestCredentialsWithoutAuthentication(t *testing.T) {
	o := newOperator(t, 1)
	o.want("coordd auth disable", "")
	for _, flags := range []string{"--prefix /shop/ --read-only", "--proxy edge.example", ""} {
		o.want("! coordd credentials shop --out shop "+flags+" && ! coordd user get shop && ! ls shop", "would permit everything.*--before-auth")
	}
	o.want("coordd credentials admin --role root --out admin", "Rights: +everything")
	o.want("coordd credentials shop --prefix /shop/ --out shop --before-auth", "Rights: +everything.*: read and write below /shop/")
	o.want("coordd credentials shop --revoke --out shop -w json", `"rights":"everything`)
	o.want("coordd auth enable && coordd put /shop/k v --credentials shop && ! coordd get /k --credentials shop", "OK.*permission denied")
}

func TestCredentialsNameTheirRisks(t *testing.T) {
	o := newOperator(t, 1)
	o.want("coordd credentials a --prefix /a/ --out .", "also has the secret")
	o.want("ETCDCTL_CACERT="+testcert.New(t).File+" coordd credentials b --prefix /b/ --out b", "^Wrote.*Trusts: +also the authorities in ")
	o.want(`! coordd credentials c --out "$(cat secret)"`, "^Error: the value is the secret itself")
}

// Otherwise a renewal that never reaches its program would end the findings of doctor.
func TestCredentialsAreNotUsedByTheirTrial(t *testing.T) {
	o := newOperator(t, 1)
	o.want("coordd credentials unused --out unused && coordd credentials shop --prefix /shop/ --out shop", "")
	o.want("coordd get /shop/k --credentials shop && coordd secret add secret && coordd credentials shop --out shop", "")
	o.want("coordd doctor; true", `still\s+used\s+by\s+"shop"\.`)
}

func TestCredentialsDuringAChangeOfTheSecret(t *testing.T) {
	o := newOperator(t, 3)
	o.want("coordd credentials shop --prefix /shop/ --out shop && cp -r shop old && cp secret first && cp secret both", "")
	o.want("coordd secret add both && ! coordd credentials shop --out shop --secret-file both", "lacks the secret")
	o.want("mv both secret && ! coordd credentials shop --out shop --secret-file first", "which --secret-file lacks")
	o.store.Members[2].Stop()
	o.await("coordd credentials shop --out shop", "m3 did not answer")
	o.want("coordd secret remove secret $(coordd secret list first) && coordd put /shop/k v --credentials shop", "OK")
	o.want("! coordd get /shop/k --credentials old", "were issued with the secret")
	o.want("! coordd get /shop/k --secret-file first", "secrets differ")
}

func TestCredentialsForAMemberWithItsOwnCertificate(t *testing.T) {
	ca := testcert.New(t)
	own := ca.Issue(t.TempDir(), "server", "127.0.0.1")
	o := newOperator(t, 1, "--cert-file="+own.CertFile, "--key-file="+own.KeyFile)
	o.want("coordd credentials shop --prefix /shop/ --out shop --cacert "+ca.File, "")
	o.want("! coordd credentials shop --out shop", "no file was written.*--cacert")
	o.want("coordd put /shop/k v --credentials shop", "OK")
}

func TestCredentialsWorkWithOtherPrograms(t *testing.T) {
	etcdctl, curl := testenv.Etcd(t, "3.6", "etcdctl"), program(t, "curl", "curl")
	o := newOperator(t, 1)
	const files = " --cacert shop/ca.pem --cert shop/cert.pem --key shop/key.pem "
	etcdctl += files + "--endpoints https://$AT --dial-timeout 1m --command-timeout 1m "
	for range 2 { // a renewed certificate is made in another way
		o.want("coordd credentials shop --prefix /shop/ --out shop", "")
		o.want(etcdctl+"put /shop/k hello && "+etcdctl+"lock /shop/l echo held && ! "+etcdctl+"put k v", "OK.*held.*permission denied")
		o.want(curl+files+"-fsS https://$AT/v1/kv/%2Fshop/k", "hello")
		o.want(curl+files+`-fsS https://$AT/v3/kv/range -d '{"key":"L3Nob3Avaw=="}'`, "aGVsbG8=")
	}
}

func TestCredentialsWorkWithAnAPIServer(t *testing.T) {
	p := newControlPlaneOf(t, testcert.New(t), "unused")
	o := newOperator(t, 1)
	o.want("coordd credentials kubernetes --role root --out .", "")
	p.store, p.storeCA = o.store, filepath.Join(o.dir, "ca.pem")
	p.client = testcert.Pair{CertFile: filepath.Join(o.dir, "cert.pem"), KeyFile: filepath.Join(o.dir, "key.pem")}
	p.startServer("--etcd-compaction-interval=1s")
	p.create(core+"/secrets", encodeSecret("s", []byte("v")))
	o.await("! coordd get k --rev 1", "compacted")
}
