#!/bin/bash
# Runs the procedures of docs/operations on the cluster of docs/security/secure-cluster.md.
# It needs an empty working directory, a network namespace of its own, and `keld` on the PATH.
# KAFKA_JARS is a directory with Apache Kafka's server.
set -euxo pipefail
export KELD_FREE_MIN=0
eval "$(awk '/^```/ { inside = ($0 == "```sh"); next } inside' "$(dirname "$0")/../../docs/security/secure-cluster.md")"
mapfile -t -O 1 pids < <(jobs -p)

admin() { keld "$@" --command-config admin.properties; }
script() { admin "$@" --bootstrap-server localhost:9091; }
quorum() { keld kafka-metadata-quorum --bootstrap-controller localhost:9191 --command-config quorum.properties "$@"; }
# Polls a command until it succeeds, and fails at the deadline.
eventually() {
    local deadline=$((SECONDS + 180)) poll_seconds=1
    until "$@"; do
        [ $SECONDS -lt $deadline ] || return 1
        sleep $poll_seconds
    done
}
prints() { [[ $("${@:2}") =~ $1 ]]; }
start() {
    keld start "node-$1.properties" >>"node-$1.log" 2>&1 &
    pids[$1]=$!
}
stop() { kill "${pids[$1]}" && wait "${pids[$1]}"; }
format() { keld storage format --ignore-formatted -t "${cluster:?}" -c "node-$1.properties" --no-initial-controllers; }
format_voter() {
    keld storage format -t "$cluster" -c "node-$1.properties" --initial-controllers "${voters:?}" \
        --add-scram "SCRAM-SHA-512=[name=admin,password=$ADMIN_PASSWORD]"
}
in_sync() { eventually curl -fsS "http://127.0.0.1:946$1/health/ready?in-sync"; }
has() { eventually prints "$2" admin consume "$1" -o beginning -e; }
as_node() { { cat "node-$1.properties" && echo security.protocol=SSL; } >quorum.properties; }
directory_id() { sed -n s/^directory.id=//p "data-$1/meta.properties"; }

: A rolling restart that adds a disk and a bucket
mkdir bucket archive
for n in 1 2 3; do
    eventually curl -fsS -u "admin:$ADMIN_PASSWORD" "http://127.0.0.1:946$n/health/may-stop"
    stop $n
    printf '%s\n' "keld.remote.location=$PWD/bucket" "log.dirs=$PWD/data-$n,$PWD/more-$n" \
        keld.topic.delete.grace.ms=3600000 keld.pipes.enable=true "keld.pipes.folders=$PWD/archive" >>node-$n.properties
    format $n
    start $n
    in_sync $n
done

: The replacement of a metadata disk, while a state topic is created
old=$(directory_id 3)
stop 3
rm -r data-3 more-3
echo '"int"' >number.avsc
admin schema register numbers-value number.avsc
prints '[1-3],[1-3],[1-3]' admin topic describe _schemas
format 3
start 3
as_node 3
eventually quorum remove-controller --controller-id 3 --controller-directory-id "$old"
eventually quorum add-controller
eventually admin cluster health

: Scaling up and down
sed -E 's/^node.id=3/node.id=4/; s/(data|more)-3/\1-4/g; /listeners=/s/(:9[0-9]{2})3/\14/g' node-3.properties >node-4.properties
format 4
start 4
as_node 4
eventually quorum add-controller
in_sync 4
admin cluster balancer
admin cluster rebalance --execute --throttle 50000000
admin topic set-replication-factor orders 4
admin topic set-replication-factor orders 3
admin cluster drain 4 --throttle 50000000
quorum remove-controller --controller-id 4 --controller-directory-id "$(directory_id 4)"
stop 4
script kafka-cluster unregister --id 4
eventually admin cluster health

: A move off a cordoned disk
admin config set broker:2 "cordoned.log.dirs=$PWD/data-2"
script kafka-topics --create --topic clicks --replica-assignment 2:1 --config min.insync.replicas=1
echo click | admin produce clicks
admin config set broker:2 "cordoned.log.dirs=$PWD/more-2"
cat >plan.json <<END
{"version": 1, "partitions": [{"topic": "clicks", "partition": 0, "replicas": [2, 1], "log_dirs": ["$PWD/data-2", "any"]}]}
END
eventually script kafka-reassign-partitions --reassignment-json-file plan.json --execute
eventually grep -rq click data-2/clicks-0
admin config unset broker:2 cordoned.log.dirs

: An unclean election after the loss of a data disk, and a replay of the journal
admin config set broker:2 "cordoned.log.dirs=$PWD/data-2"
script kafka-topics --create --topic single --replica-assignment 2 --config min.insync.replicas=1
echo lost | admin produce single
admin config unset broker:2 cordoned.log.dirs
test -d more-2/single-0
kill -9 "${pids[2]}"
wait "${pids[2]}" || [ $? = 137 ]
keld storage recover -c node-2.properties
rm -r more-2
format 2
start 2
in_sync 2
prints 'Leader: (none|-1)' script kafka-topics --describe --topic single
script kafka-leader-election --election-type unclean --topic single --partition 0
echo new | admin produce single
has single '^new$'
admin topic delete single

: Apache Kafka takes over the directories of a node, and hands them back
stop 2
cat >>node-2.properties <<END
ssl.keystore.type=PEM
ssl.truststore.type=PEM
listener.name.client.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
END
java -Xmx512m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "${KAFKA_JARS:?}/*" kafka.Kafka node-2.properties >kafka.log 2>&1 &
pids[2]=$!
eventually prints 'Isr: [12],[12]' script kafka-topics --describe --topic clicks
script kafka-leader-election --election-type preferred --topic clicks --partition 0
eventually prints 'Leader: 2' script kafka-topics --describe --topic clicks
echo mixed | admin produce clicks
stop 2 || [ $? = 143 ]
start 2
in_sync 2
has clicks click.mixed

: Diagnosis
admin group describe billing
admin group explain billing
admin group reset billing orders --to 2h --execute
admin topic usage
admin cluster slow
admin cluster cost
admin cluster scrub
admin cluster balancer on
admin cluster balancer advise
script kafka-leader-election --election-type preferred --all-topic-partitions
keld kafka-features --bootstrap-server localhost:9091 --command-config admin.properties describe
keld kafka-features --bootstrap-server localhost:9091 --command-config admin.properties upgrade --release-version 4.4-IV2 --dry-run

: Backups and tiered storage
admin topic save orders orders.keld
admin topic load orders.keld --check
admin topic load orders.keld --as copy
admin topic delete copy
eventually admin topic undelete copy
admin config set brokers keld.remote.delete.delay.ms=86400000
admin config set topic:orders remote.storage.enable=true
eventually admin restore --flush --allow-data-loss
admin restore --check
admin restore orders --as restored
prints 'first order' admin consume restored -o beginning -e
admin config set topic:restored remote.log.copy.disable=true local.retention.ms=-2 local.retention.bytes=-2
admin config set topic:restored remote.storage.enable=false remote.log.delete.on.disable=true
has restored 'first order'

: Configuration as code
mkdir -p cluster/topics
printf '%s\n' partitions=6 retention.ms=86400000 >cluster/topics/invoices.properties
plan=$(admin apply -f cluster --dry-run)
grep -F 'create topic invoices: partitions=6' <<<"$plan"
admin apply -f cluster --plan "${plan##* }"
eventually prints '^no changes' admin apply -f cluster --dry-run
admin config set topic:invoices remote.storage.enable=true

: Skipping a record
printf '%s\n' poison valid | admin produce invoices -p 0
has invoices '^poison.valid$'
eventually prints 'invoices-0 at offset 0.*value: poison' admin group skip billing invoices -p 0
admin group skip billing --topic=invoices --partition 0 --offset 0 --execute
eventually prints 'invoices-0 at offset 1.*value: valid' admin group skip billing invoices -p 0

: A restore to a point in time
eventually admin restore --flush --allow-data-loss
before_ms=$(admin restore --list --json | sed -nE 's/.*"newest_ms": *([0-9]+).*/\1/p')
echo mistake | admin produce invoices -p 0
eventually admin restore --flush --allow-data-loss
admin restore invoices --at "${before_ms:?}" --as invoices-before
has invoices-before '^poison.valid$'
has invoices '^poison.valid.mistake$'

: Migration to another cluster
admin pipe create archive -c from=orders -c sink=objects -c "sink.location=$PWD/archive" -c sink.interval.ms=100
eventually grep -rq 'first order' archive
admin pipe pause archive
KAFKA_LISTENERS=PLAINTEXT://localhost:9592 KAFKA_LOG_DIRS=other KAFKA_KELD_HTTP_LISTENERS='' \
    KAFKA_KELD_PIPES_ENABLE=true KAFKA_KELD_PIPES_FOLDERS=$PWD/archive keld container 2>other.log &
export KELD_BOOTSTRAP_SERVERS=localhost:9592
eventually keld topic list
keld link create old --from localhost:9091 --from-config admin.properties --topics orders,copy --pipes
eventually prints 'first order' keld consume copy -o beginning -e
keld config unset topic:copy keld.mirror.link
keld link promote old --timeout 90
prints archive keld pipe list
prints 'first order' keld consume orders -o beginning -e

: Failback to the secured cluster
echo 'second order' | keld produce orders
admin link create east --from localhost:9592 --topics orders
eventually admin link failback east orders
has orders 'second order'
admin link verify east
admin link promote east orders --timeout 90
admin link delete east
keld link delete old
echo 'third order' | admin produce orders

: Mirrors with a prefix in both directions, and a failover
admin link create west --from localhost:9592 --topics copy --prefix west.
keld link create east --from localhost:9091 --from-config admin.properties --topics clicks --prefix east.
has west.copy 'first order'
eventually prints click.mixed keld consume east.clicks -o beginning -e
admin link failover west
echo written | admin produce west.copy

: The restore of the whole cluster
eventually admin restore --flush --allow-data-loss
for n in 1 2 3; do
    stop $n
    rm -r "data-$n" "more-$n"
done
cluster=$(keld storage random-uuid)
for n in 1 2 3; do
    format_voter $n
    start $n
done
for n in 1 2 3; do in_sync $n; done
admin restore --dry-run
admin restore --take-over
echo "$ANNA_PASSWORD" | admin user create anna
eventually admin restore --flush --allow-data-loss
admin restore --check
eventually prints 'first order.second order.third order' keld consume orders -o beginning -e --command-config anna.properties

: The recovery of the quorum from the last controller with its metadata
for n in 3 2 1; do stop $n; done
for n in 2 3; do
    rm -r "data-$n" "more-$n" node-$n.log
    format_voter $n
done
start 1
start 2
eventually grep 'metadata quorum has a leader' node-2.log
start 3
has orders 'third order'
