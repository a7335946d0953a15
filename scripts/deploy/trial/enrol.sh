# Records the identities of the mirror and the connector, unless the ledger has them.
set -eu
cd /var/lib/twinledger/trial
export TWINLEDGER_PROFILE=plant/admin.toml

enrol() {
    key=$(python3 -c 'import json, sys; print(json.load(sys.stdin)["public_key"])' <"$1/identity.json")
    # Adding comes first: a list may not show yet what an interrupted attempt has added.
    if answer=$(twinledger identity add "plant/$1" --role "$2" --public-key "$key" 2>&1); then
        echo "$answer"
    elif echo "$answer" | grep --quiet IDENTITY_EXISTS; then
        echo "plant/$1 exists."
    else
        echo "$answer" >&2
        exit 1
    fi
}

enrol mirror auditor
enrol connector device
