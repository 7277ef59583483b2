#!/bin/bash
# Runs commands with and without an edition. KELD_BOOTSTRAP_SERVERS is a new node of edition 5.
set -Eeuo pipefail
trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2' ERR
export XDG_CONFIG_HOME=$PWD
unset KELD_EDITION

# Runs a command that must exit with the status $1 and print the text $2.
expect() {
  local wanted=$1 text=$2 status=0
  shift 2
  "$@" >said 2>&1 || status=$?
  if [[ " $* " == *" --json "* ]]; then
    tr -d '\n' <said | sed -E 's/([:,{]) +/\1/g; s/ +}/}/g' >compact
    mv compact said
  fi
  if [[ $status != "$wanted" || $(<said) != *"$text"* ]]; then
    echo "$* exited with $status instead of $wanted, or did not print $text: $(<said)" >&2
    exit 1
  fi
}

seq 10 | expect 1 'does not exist' keld produce payments --edition 5 --strict
seq 10 | keld produce payments --edition 5
expect 2 'choose 3, 4 or 5' keld topic list --edition latest

# An old script gets the results of release 0.4, although the node has edition 5.
reset=(keld group reset billing payments --execute --json)
expect 1 'allows no warning' "${reset[@]}" --to 5 --edition 5
expect 0 'turns on --strict' "${reset[@]}" --to 5
expect 0 '"to":6' "${reset[@]}" --to +1 --edition 5
expect 1 'has no offset 106' "${reset[@]}" --to +100 --edition 5
expect 0 '"to":1}' "${reset[@]}" --to +1
expect 0 '"to":2}' "${reset[@]}" --to +2 --edition 5 --absolute --no-strict
expect 0 '"to":3}' "${reset[@]}" --to +3 --edition 4
[[ $(<said) != *edition* ]]

# The flag wins over the variable, and the variable over the profile.
keld profile add new -b "$KELD_BOOTSTRAP_SERVERS" --edition 5
trim=(keld topic trim payments --to 99 -P new)
expect 1 'allows no warning' "${trim[@]}"
KELD_EDITION=4 expect 0 warning "${trim[@]}"
KELD_EDITION=4 expect 1 'allows no warning' "${trim[@]}" --edition 5

keld topic trim payments --to 3 --execute
keld topic rename payments kept --edition 5 --allow-old-name
expect 0 'at 3' keld consume kept -o beginning -c 1 -f 'at %o'
expect 0 'turns on --in-place' keld topic rename kept copied
expect 0 'at 0' keld consume copied -o beginning -c 1 -f 'at %o'

mkdir -p cluster/pipes
pipe=cluster/pipes/mirror.properties
printf 'from=copied\nto=twice\n' >$pipe
expect 1 'add edition=5' keld pipe create $pipe --edition 5
expect 1 'add edition=5' keld apply -f cluster --edition 5
keld apply -f cluster
expect 0 'no changes' keld apply -f cluster --edition 5
expect 0 '"name":"1","edition":5' keld edition check --json
expect 0 '"name":"mirror","edition":4' keld edition check --json

chmod 640 $pipe
ln -s $pipe link.properties
expect 0 edition=5 keld edition upgrade link.properties
[[ -L link.properties && $(find $pipe -perm 640) && $(<$pipe) == edition=5*from=copied* ]]
keld apply -f cluster --edition 5
expect 0 'logical.types=true (but it is set to false)' keld edition check

for line in editon=5 keld.edition=5; do
  printf '%s\n' from=copied to=twice $line >misspelt.properties
  expect 1 'does not name the edition' keld edition expand misspelt.properties
done

keld topic create ledger -c keld.conditional.append.enable=true
keld topic create app-counts-changelog -c cleanup.policy=compact,delete -c retention.ms=-1
expect 1 '"resource":"node 1","what":"keld.edition=5"' keld cluster rollback-check --to 0.4 --json
[[ $(<said) == *'"resource":"pipe mirror"'* && $(<said) != *ledger* ]]
keld edition expand $pipe
keld pipe create $pipe --replace --edition 5
expect 1 logical.types keld cluster rollback-check --to 0.4
sed -i /^logical.types=/d $pipe
keld pipe create $pipe --replace --edition 5
expect 1 'older brokers cannot register' keld cluster rollback-check --to 0.3
[[ $(<said) == *app-counts-changelog* && $(<said) != *'pipe mirror'* ]]

printf '%s\n' process.roles=broker node.id=2 log.dirs=data listeners=PLAINTEXT://localhost:0 \
  controller.listener.names=CONTROLLER controller.quorum.voters=1@localhost:1 >node.properties
format=(keld storage format -t "$(keld storage random-uuid)" -c node.properties)
KELD_EDITION=5 expect 1 'add keld.edition=5' "${format[@]}"
expect 0 keld.acl.protection.enable=false keld edition upgrade node.properties
"${format[@]}" --edition 5
