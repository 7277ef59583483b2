#!/bin/bash
# test.sh ROOT USER CLIENT NAME=VALUE...: starts the unpacked test image as each Kafka module of
# Testcontainers does, waits for that module's log message, and speaks to the node with a stock
# client. Run by `cargo xtask package test` in namespaces of its own.
# shellcheck disable=SC2016 # The shell in the image expands these.
set -eu
ip link set lo up
root=$1 user=$2 client=$3
shift 3
image_variables=("$@")
mkdir -p "$root/proc" "$root/dev"
mount -t proc proc "$root/proc"
mount --bind /dev "$root/dev"
echo "127.0.0.1 localhost $HOSTNAME" > "$root/etc/hosts"
enter=("$(command -v chroot)" "--userspec=$user" "$root")
scripts=/etc/confluent/docker
cp -a "$root$scripts" "$root/unedited"

# replay MODULE SHELL PORT MESSAGE SCRIPT NAME=VALUE...
replay() {
    local module=$1 shell=$2 port=$3 message=$4 script=$5
    shift 5
    echo "== $module"
    rm -rf "${root:?}"/var/lib/kafka/data/{*,.lock,.kafka_cleanshutdown} "${root:?}/start"
    cp -a "$root/unedited/." "$root$scripts"

    # A module learns its port only after the start, so the container waits for the script.
    : > "$root/log"
    setsid env -i "${image_variables[@]}" "${common[@]}" "$@" "${enter[@]}" sh -c \
        "cd /home/keld; while [ ! -f /start ]; do sleep 0.1; done; $shell /start" > "$root/log" 2>&1 &
    local container=$!
    printf '#!/bin/bash\n%s\n' "$script" > "$root/start.new"
    chmod 755 "$root/start.new"
    mv "$root/start.new" "$root/start"

    local deadline=$((SECONDS + 60))
    until grep -q "$message" "$root/log"; do
        if ((SECONDS > deadline)) || ! kill -0 $container; then
            cat "$root/log" && exit 1
        fi
        sleep 0.05
    done
    # This is how Node.js checks that a port listens.
    "${enter[@]}" /bin/bash -c "< /dev/tcp/localhost/$port"
    echo paid | "$client" -b "localhost:$port" -P -t orders
    test "$("$client" -b "localhost:$port" -G billing -o beginning -c 1 -q orders)" = paid
    if grep -E 'not found|denied|ERROR' "$root/log"; then exit 1; fi

    kill -KILL -- -$container
    wait $container 2> /dev/null || true
    deadline=$((SECONDS + 60))
    while "${enter[@]}" /bin/bash -c "< /dev/tcp/localhost/$port" 2> /dev/null; do
        if ((SECONDS > deadline)); then
            echo "port $port is still open 60 s after the container was killed" && exit 1
        fi
        sleep 0.05
    done
}

common=(
    KAFKA_INTER_BROKER_LISTENER_NAME=BROKER KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0
    KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1 KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS=1
    KAFKA_LOG_FLUSH_INTERVAL_MESSAGES=9223372036854775807
)
protocols=KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT
kraft=(
    "KAFKA_PROCESS_ROLES=broker,controller" KAFKA_NODE_ID=1 CLUSTER_ID=4L6g3nShT-eMCtK--X86sw
    KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9094
    "$protocols,CONTROLLER:PLAINTEXT"
)
transactions=(KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=1 KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=1)
listeners=KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092
controller=CONTROLLER://0.0.0.0:9094
advertise="export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost"
running="Transitioning from RECOVERY to RUNNING"
# The commands with which a module makes `configure` format the storage with the cluster ID $1.
format_with() {
    echo "sed -i /KAFKA_ZOOKEEPER_CONNECT/d $scripts/configure"
    echo "echo 'kafka-storage format --ignore-formatted -t $1 -c /etc/kafka/kafka.properties'" \
        ">> $scripts/configure"
}
launch="$scripts/configure; $scripts/launch"

for run in /etc/kafka/docker/run $scripts/run; do
    replay "Java with $run" "" 9092 "$running" "$advertise:9092,BROKER://$HOSTNAME:9093; $run" \
        "${kraft[@]}" "${transactions[@]}" \
        "KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093,$controller"
done

replay Go bash 9093 "$running" "source $scripts/bash-config
$advertise:9093,BROKER://$HOSTNAME:9092
$(format_with '"$(kafka-storage random-uuid)"')
echo > $scripts/ensure; $launch" \
    "${kraft[@]}" "${transactions[@]}" KAFKA_BROKER_ID=1 "$listeners,$controller" \
    KAFKA_REST_BOOTSTRAP_SERVERS="${listeners#*=},$controller"

python="$advertise:9093,BROKER://\$(hostname -i | cut -d' ' -f1):9092
. $scripts/bash-config; $launch"
replay Python sh 9093 '\[KafkaServer id=1\] started' "echo clientPort=2181 > zookeeper.properties
zookeeper-server-start zookeeper.properties &
export KAFKA_ZOOKEEPER_CONNECT=localhost:2181
$python" KAFKA_BROKER_ID=1 "$protocols" "$listeners"

replay "Python with KRaft" sh 9093 "Kafka Server started" "$(format_with MkU3OEVBNTcwNTJENDM2Qk)
$python" "${kraft[@]}" CLUSTER_ID=MkU3OEVBNTcwNTJENDM2Qk KAFKA_BROKER_ID=1 "$listeners,$controller"

replay Node.js "" 9093 "Keld is ready" "$advertise:9093,BROKER://$HOSTNAME:9092; $scripts/run" \
    "${kraft[@]}" KAFKA_BROKER_ID=1 KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=1 \
    KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE=false "$listeners,$controller"
