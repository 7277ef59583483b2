#!/bin/bash
# test-emulated.sh EMULATOR... BINARY: opens a released data directory with a binary for another CPU,
# compares its contents with those recorded at the release, and appends a record. Needs kcat.
set -eu
released=$PWD/tests/released
work=$(mktemp -d)
trap 'rm -rf "${work:?}"' EXIT
export KELD=$work/keld
printf '#!/bin/bash\nexec %s "$@"\n' "$(printf '%q ' "$@")" > "$KELD"
chmod +x "$KELD"
tar -xzf "$released/1/dev.tar.gz" --strip-components=1 -C "$work"

echo "== $*"
coproc "$KELD" dev --no-sql --port 0 --data "$work/data"
node=$!
trap 'kill $node; wait $node; rm -rf "${work:?}"' EXIT
# The line is "Keld is ready on ADDRESS after ...".
read -r -t 300 _ _ _ _ address _ <&"${COPROC[0]}"

python3 "$released/read.py" "$address" > "$work/found"
if grep -vxFf "$work/found" "$released/1/dev.expected"; then
    echo "these facts are gone or changed" && exit 1
fi
echo paid | "$KELD" produce orders -b "$address"
test "$(kcat -b "$address" -C -t orders -o beginning -e -q)" = paid
echo "all checks passed"
