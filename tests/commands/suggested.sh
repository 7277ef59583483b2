#!/bin/bash
# Runs every command that a message of Keld suggests. `every_suggested_command_is_run` in keld-cli
# fails if a suggestion has no line here.
#
# It needs an empty working directory, `keld` on PATH, and two nodes: KELD_BOOTSTRAP_SERVERS has an
# authorizer and an object store, and SOURCE is the source of links.
#
# These need another set-up, so the named tests run them:
#   keld start, keld storage format --no-initial-controllers     quorum:: in keld-testkit
#   keld dev --nodes, keld cluster drain NODE                    multi_node_dev:: in keld
#   keld container                                               container:: in keld
#   keld demo                                                    demo:: in keld
#   keld log dump --print FILE                                   link_losses:: in keld
#   keld console                                                 console:: in keld-testkit
#   keld pipe run, keld pipe resync TABLE                        pipes:: in keld-testkit
#   keld sql --serve, keld sql -b HOST:PORT                      the tests of keld-sql
#   keld kafka-cluster unregister --bootstrap-server HOST:PORT --id NODE     cluster::kafka_admin_tools:: in keld-testkit
set -euo pipefail
trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2' ERR

here=$KELD_BOOTSTRAP_SERVERS
export HOME=$PWD XDG_CONFIG_HOME=$PWD

# Repeats the command $2 until it prints the text $1, whatever its exit status.
prints() {
  local deadline=$((SECONDS + 60)) output
  until output=$(eval "$2" 2>&1 || true) && [[ $output == *"$1"* ]]; do
    if ((SECONDS > deadline)); then
      printf '%s does not print %s:\n%s\n' "$2" "$1" "$output" >&2
      return 1
    fi
    sleep 0.1
  done
}

# Checks that the command $1 suggests the command $2, and runs that as printed.
suggests() {
  prints "$2" "$1"
  eval "${2/HOST:PORT/$here}"
}

health() {
  keld cluster health --free-min 0 --json
}

# The binary
keld help apply
keld completions bash
keld man manual
keld cert
keld storage --help
keld profile add local -b "$here"

# Topics and records
keld topic create greetings
keld topic create orders -p 2
printf 'a:1\nb:2\nc:3\n' | keld produce orders -K : -p 0
keld produce orders -J -p 0 <<<'{"key":"d","value":"4"}'
keld topic list
keld topic describe orders
keld topic usage orders --over 0
keld consume orders --where key=a -e
keld consume orders -p 0 --last 100 -e -f '%k\n'
keld consume -t orders -p 0 -o -1000 -e -f '%k\n' | sort | uniq -c | sort -n
keld consume -t orders -p 0 -o 1 -c 1 -J
keld config get topic:orders
keld config unset brokers keld.balancer.state.saved.throttles
keld config set topic:orders min.insync.replicas=1
keld config set brokers min.insync.replicas=1
keld config set topic:orders max.message.bytes=0
suggests "keld topic rename orders moved" "keld config unset topic:orders max.message.bytes"
keld topic set-replication-factor orders 1
keld topic save orders orders.keld
keld topic create small -p 1
suggests "keld topic load orders.keld --as small" "keld topic grow small -p 2"
keld topic load orders.keld --as small
keld topic erase small --key a
keld topic delete small
keld topic undelete small
keld topic delete small --purge
keld topic create small -p 1
keld topic rename small recopied --by-copy
keld why orders --watch 0
keld bench produce -t greetings --rate 10 --seconds 1

# Groups and transactions
keld group reset billing orders --to 0 --execute
suggests "keld consume orders -g billing -o 2 -c 1" "keld group reset billing --to 2"
keld group list --lag
keld group explain billing --watch 0
keld group skip billing orders -p 0
keld group reset billing orders --to 0 --execute
keld group skip billing orders -p 0 --offset 0
keld topic trim orders -p 0 --to 1 --execute
suggests "keld group explain billing --watch 0" "keld group reset billing -t orders --to earliest"
keld kafka-consumer-groups --bootstrap-server "$here" --delete-offsets --group billing --topic orders
keld group reset audit orders --to earliest --execute
keld group reset audit orders --to latest --execute
keld group delete audit

keld topic create payments -p 1
mkfifo input
keld produce payments --sync --transactional-id load <input &
exec 3>input
echo open >&3
prints load "keld transaction list --state Ongoing"
keld transaction describe load
keld transaction find-hanging
keld transaction abort -t payments -p 0 --start-offset 0
keld transaction abort load
exec 3>&-
wait

# Dead letters
keld topic create jobs -p 1
keld topic create dlq.jobs -p 1 -c errors.deadletterqueue.group.enable=true
keld config set group:workers share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.jobs
keld produce jobs <<<job
keld kafka-console-share-consumer --bootstrap-server "$here" --topic jobs --group workers --reject --max-messages 1
suggests health "keld group redrive workers --to-source"
suggests "keld topic redrive jobs" "keld consume jobs -o beginning -e -J"
keld topic copy jobs copied-jobs
keld topic create narrow -p 1
keld topic copy narrow narrow-new --partitions 2 --cutover --retire-as narrow-old

# Pipes
keld pipe create --help
keld pipe create web -c source=http -c source.listen=127.0.0.1:0
keld pipe create feed -c from=jobs -c to=done -c 'step.1=mask .card keep 4' -c errors.topic=rejected
suggests health "keld consume rejected --last 10 -J"
prints "records again" "keld topic redrive rejected --execute"
suggests health "keld topic trim rejected --to latest --execute"
keld pipe create feed --replace -c from=jobs -c to=done
keld pipe list
keld pipe explain feed
keld pipe describe feed
keld topic create unpriced -p 1
keld pipe create priced -c from=unpriced -c to=priced
keld flow priced
keld replay priced --since 1d --execute
keld pipe delete priced
keld pipe reset feed --execute
echo source=http >sample.properties
echo '{}' | keld pipe test sample.properties
keld pipe pause feed
keld pipe resume feed
keld pipe resume feed --accept-gaps
keld pipe owner feed anna
keld pipe delete feed
echo debug.overload=shed >classes.properties
keld pipe classes classes.properties

# Schemas and SQL
echo '{"type":"record","name":"Order","fields":[]}' >order.avsc
keld schema register orders-value order.avsc
keld schema list
keld schema get orders-value
keld config set topic:_schemas cleanup.policy=delete
suggests health "keld config set topic:_schemas cleanup.policy=compact"
keld sql 'show views'
keld topic create wallets
printf 'anna:{"cents":450}\n' | keld produce wallets -K :
keld get wallets anna
mkdir -p declared/dashboards
printf '%s\n' '-- panel number: Orders' 'SELECT count(*) FROM orders;' >declared/dashboards/sales.sql
keld dashboard create sales declared/dashboards/sales.sql
prints sales "keld dashboard list"
keld apply -f declared

# Users and ACLs
echo a-long-password >password
keld user create anna --mechanism SCRAM-SHA-512 --password-file password
keld user passwd anna --password-file password
keld user list
keld cluster quorum
keld acl --help
keld acl add anna read -t orders
keld acl add anna describe -t '*'
keld acl add anna describe --cluster
keld acl add anna describe-configs --cluster
keld acl add anna alter --cluster
keld acl remove anna read -t orders
keld acl add anna write -t orders --deny
suggests "keld user delete anna" "keld acl list User:anna"
keld role allow billing read -t 'orders.*'
keld role list
keld acl list Role:billing
keld acl add '*' write -t '*'
suggests "keld secure --json" "keld acl remove '*' write -t '*'"
keld acl add '*' alter-configs --cluster
suggests "keld secure --json" "keld acl remove '*' alter_configs --cluster"
keld kafka-acls --bootstrap-server "$here" --add --allow-principal 'User:*' --operation CreateTokens --user-principal '*'
suggests "keld secure --json" \
  "keld kafka-acls --bootstrap-server HOST:PORT --remove --force --allow-principal 'User:*' --operation CreateTokens --user-principal '*'"
keld kafka-configs --bootstrap-server "$here" --describe --entity-type clients --entity-type users

# The cluster
keld cluster info
keld cluster dirs
keld cluster moves
keld cluster scrub 1
keld topic accept-loss orders
keld cluster rebalance --execute
keld config set broker:1 keld.balancer.mode=advise
suggests "keld cluster balancer on" "keld config unset broker:1 keld.balancer.mode"
keld cluster balancer on
keld cluster balancer advise
prints "nothing to do" "keld cluster rebalance --advised --execute"
keld cluster drain 1 --leaders-only
keld cluster undrain 1
prints "broker 3 is not drained" "keld cluster undrain 3"
keld kafka-leader-election --bootstrap-server "$here" --election-type preferred --all-topic-partitions
keld kafka-leader-election --bootstrap-server "$here" --election-type unclean --topic orders --partition 0
keld kafka-cluster list-endpoints --bootstrap-server "$here" --include-fenced-brokers
keld kafka-streams-application-reset --bootstrap-server "$here" --application-id shop --input-topics orders

# The object store
keld topic create history -p 1 -c remote.storage.enable=true
keld produce history <<<kept
keld config set topic:history remote.storage.enable=true remote.log.copy.disable=false
keld restore --flush --allow-data-loss
keld restore --check --allow-data-loss
keld restore --list
keld restore --claim-store
keld restore history --at "$(($(date +%s) * 1000 + 1000))" --as history-then
prints history "keld restore --at $(($(date +%s) * 1000 + 1000)) --dry-run --skip-existing"
prints "no catalog of an earlier cluster" "keld restore --dry-run --skip-existing"
keld topic create balances -c cleanup.policy=compact
keld config set topic:balances keld.durability=object
keld config set topic:balances keld.durability=fsync
keld config set topic:balances keld.durability=fsync --accept-loss

# Links
keld topic create orders-eu -p 1 -b "$SOURCE"
echo "bootstrap.servers=$SOURCE" >source.properties
suggests "keld link create west --from $SOURCE --from-config source.properties --topics 'orders*'" "keld link describe west"
prints orders-eu "keld topic list"
keld link list
keld link pause west
suggests health "keld link resume west"
suggests "keld link delete west" "keld link promote west"
keld link failback west orders-eu
keld link failover west
keld link delete west
