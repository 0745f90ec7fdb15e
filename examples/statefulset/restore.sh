#!/usr/bin/env bash
# Stops a StatefulSet, and restores a snapshot for etcd to each of its volumes. See README.md.
#
# The script needs kubectl, etcd's own etcdutl, and room in TMPDIR for one copy of the snapshot for each member.
# It works in kubectl's current namespace. coordd's image has no shell, so a pod with HELPER_IMAGE (default: busybox)
# copies the files, as the user of the members. If that is root, the files get the owner of the former data, because
# etcd's image may choose another user. The former data stay on the volumes. After a failure, run the script again.
set -euo pipefail

fail() {
	echo "$*" >&2
	exit 1
}

[ $# -ge 3 ] || fail "usage: $0 STATEFULSET SNAPSHOT OUTPUT_OF_MEMBER_LIST [FLAG_OF_ETCDUTL...]"
name=$1 snapshot=$2 members=$3
shift 3
helper=$name-restore

# spec TEMPLATE prints fields of the StatefulSet.
spec() { kubectl get statefulset "$name" --output "jsonpath=$1"; }

# Check and prepare everything before the members stop.
settings=$(spec '{.spec.replicas},{.spec.persistentVolumeClaimRetentionPolicy.whenScaled},{.spec.volumeClaimTemplates[*].metadata.name},{.spec.template}')
IFS=, read -r replicas when_scaled claim template <<<"$settings"
[ "$when_scaled" != Delete ] || fail "stopping $name would delete its volumes: set persistentVolumeClaimRetentionPolicy.whenScaled to Retain"
[[ $claim =~ ^[^\ ]+$ && ! $template =~ wal-dir|WAL_DIR ]] ||
	fail "this script needs one claim for each pod, with the WAL in the data directory: follow docs/migration.md#return-to-etcd"

pods=() urls=() cluster=
while read -r pod url; do
	[[ $pod =~ ^$name-[0-9]+$ ]] || fail "$members lists \"$pod\", which is no pod of $name: save the output of coordd member list for this cluster"
	pods+=("$pod") urls+=("$url") cluster+=",$pod=${url//,/,$pod=}"
done < <(awk -F', ' '{print $3, $4}' "$members")
((${#pods[@]} > 0 && (replicas == 0 || replicas == ${#pods[@]}))) ||
	fail "$members lists ${#pods[@]} members, and $name has $replicas pods: save the output of coordd member list for this cluster"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
for i in "${!pods[@]}"; do
	etcdutl snapshot restore "$snapshot" --data-dir "$work/${pods[i]}" --name "${pods[i]}" \
		--initial-advertise-peer-urls "${urls[i]}" --initial-cluster "${cluster#,}" "$@"
done

helper_spec=$(spec '
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  securityContext: {.spec.template.spec.securityContext}
  tolerations: {.spec.template.spec.tolerations}
  imagePullSecrets: {.spec.template.spec.imagePullSecrets}
  containers:
  - securityContext: {.spec.template.spec.containers[0].securityContext}
    resources: {.spec.template.spec.containers[0].resources}')

kubectl scale statefulset "$name" --replicas 0
kubectl delete pod "${pods[@]}" "$helper" --ignore-not-found # waits until they are gone

for pod in "${pods[@]}"; do
	kubectl create --filename - <<END
apiVersion: v1
kind: Pod
metadata: {name: $helper}
spec: $helper_spec
    name: restore
    image: ${HELPER_IMAGE:-busybox:1.37}
    command: [sleep, "86400"]
    workingDir: /volume
    volumeMounts: [{name: data, mountPath: /volume}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: $claim-$pod}}]
END
	kubectl wait pod "$helper" --for condition=Ready --timeout 10m
	# The last file of the archive shows that the transfer is complete.
	touch "$work/$pod/complete"
	# shellcheck disable=SC2016 # the pod expands the variables
	tar -cf - -C "$work/$pod" member complete | kubectl exec -i "$helper" -- sh -ec '
		found() { [ -d "$1/member" ] || [ -d "$1/restoring" ]; }
		if ! found .; then
			found data || { echo "the volume has neither member nor data/member: follow docs/migration.md#return-to-etcd" >&2; exit 1; }
			cd data
		fi
		mkdir -p restoring
		rm -rf restoring/*
		tar -xof - -C restoring
		rm restoring/complete
		former=$(mktemp -d before-restore.XXXXXX)
		# A takeover keeps the directory member with its owner. An interrupted run may have moved it already.
		for old in member before-restore.*/member; do
			[ -d "$old" ] || continue
			if [ "$(id -u)" = 0 ] && [ "$(stat -c %u "$old")" != 0 ]; then
				chown -R "$(stat -c %u:%g "$old")" restoring "$former"
			fi
			break
		done
		# Restored members have new ids, so what the scripts of Bitnami have noted about the old ones goes too.
		for file in member member_id new_member_envs; do
			[ ! -e "$file" ] || mv "$file" "$former"
		done
		mv restoring/member .
		rmdir restoring
		sync -f .'
	kubectl delete pod "$helper"
done
echo "All volumes of $name are restored. Start it with etcd's image. The former data are in before-restore.* on each volume."
