etcdctl member list
etcdctl member list -w table
etcdctl member list -w json
etcdctl member list -w json --hex
etcdctl member list -w fields
etcdctl member list -w fields --hex
etcdctl member list -w protobuf
etcdctl member list --consistency s
etcdctl member list --consistency x
etcdctl member add new --learner --peer-urls http://127.0.0.1:1 | tr ',"' '\n\n' | sort
M=$(etcdctl member list | sed -n 's/, unstarted.*//p')
etcdctl member list | grep unstarted
etcdctl member list -w table | grep unstarted
etcdctl member update $M --peer-urls http://127.0.0.1:2
etcdctl member update $M --peer-urls http://127.0.0.1:3 -w json | sed 's/"members".*//'
etcdctl member promote $M
etcdctl member remove $M
etcdctl member remove $M
etcdctl member add new --learner --peer-urls http://127.0.0.1:1 -w json | sed 's/"members".*//'
M=$(etcdctl member list | sed -n 's/, unstarted.*//p')
# differs: Some commands do not support `-w fields`.
# exit 0
# any output
etcdctl member update $M --peer-urls http://127.0.0.1:2 -w fields
etcdctl member remove $M -w json
# differs: Some commands do not support `-w fields`.
# exit 0
# any output
etcdctl member add new --learner --peer-urls http://127.0.0.1:1 -w fields
M=$(etcdctl member list | sed -n 's/, unstarted.*//p')
# differs: Some commands do not support `-w fields`.
# exit 0
# any output
etcdctl member remove $M -w fields
etcdctl member add new
etcdctl member add
etcdctl member add new --peer-urls nonsense
etcdctl member update $M
etcdctl member update xyz --peer-urls http://127.0.0.1:1
etcdctl member remove
etcdctl member remove xyz
etcdctl member promote xyz
etcdctl member promote 1
etcdctl endpoint health
etcdctl endpoint health --cluster | sort
etcdctl endpoint --cluster health | sort
etcdctl endpoint health -w json
etcdctl endpoint health -w fields
etcdctl endpoint health -w table
plain etcdctl endpoint health --endpoints 127.0.0.1:1 --command-timeout 200ms --dial-timeout 200ms
etcdctl endpoint status
etcdctl endpoint status --cluster
etcdctl endpoint status -w json
etcdctl endpoint status -w fields
etcdctl endpoint status -w fields --hex
etcdctl endpoint status -w table
plain etcdctl endpoint status --endpoints 127.0.0.1:1 --command-timeout 200ms --dial-timeout 200ms
etcdctl endpoint hashkv --cluster
etcdctl endpoint hashkv -w json
etcdctl endpoint hashkv -w fields
etcdctl endpoint hashkv -w table
etcdctl endpoint hashkv --rev $(revision)
etcdctl endpoint hashkv --rev 99999999
etcdctl alarm list
etcdctl alarm list -w json
etcdctl alarm list -w fields
etcdctl alarm disarm
# differs: `alarm disarm -w json` prints no header if there was no alarm.
# any output
etcdctl alarm disarm -w json
etcdctl alarm list x
etcdctl defrag
etcdctl defrag --cluster
plain etcdctl defrag --endpoints 127.0.0.1:1 --command-timeout 200ms --dial-timeout 200ms
etcdctl defrag -w json
etcdctl downgrade validate 3.6
etcdctl downgrade validate 3.6 -w json
etcdctl downgrade validate 3.1
etcdctl downgrade validate x
etcdctl downgrade validate
etcdctl downgrade cancel
etcdctl downgrade enable 3.6
etcdctl downgrade cancel
etcdctl move-leader xyz
etcdctl move-leader
plain etcdctl move-leader 1 --endpoints $ALL
follower() { plain etcdctl endpoint status --endpoints $ALL | awk -F', ' '$9 == "false" {print $2; exit}'; }
until plain etcdctl move-leader $(follower) --endpoints $ALL 2>/dev/null; do sleep 0.1; done
until plain etcdctl move-leader $(follower) --endpoints $ALL -w json 2>/dev/null; do sleep 0.1; done
etcdctl version
etcdctl version -w json
etcdctl versio
etcdctl mem li
etcdctl --write-out=json get none
plain etcdctl -w json --endpoints $URL get none
plain etcdctl --endpoints=$URL,$URL put k 1
etcdctl nothing
etcdctl --nothing
etcdctl endpoint health --nothing
ETCDCTL_API=3 etcdctl get k
ETCDCTL_API=2 etcdctl get k
ETCDCTL_WRITE_OUT=json etcdctl get k
# differs: A flag that is also set in the environment is an error.
# exit 0
# | k
# | 1
ETCDCTL_ENDPOINTS=127.0.0.1:1 etcdctl get k --endpoints $URL
ETCDCTL_HEX=true etcdctl get k
# differs: An incorrect value in the environment is ignored.
# exit 128
# no output
ETCDCTL_HEX=maybe etcdctl get k
ETCDCTL_COMMAND_TIMEOUT=300ms ETCDCTL_DIAL_TIMEOUT=300ms ETCDCTL_ENDPOINTS=127.0.0.1:1 etcdctl get k
etcdctl check perf --load nothing
etcdctl check datascale --load nothing
etcdctl put /etcdctl-check-datascale/x 1
etcdctl check datascale
etcdctl check >/dev/null
