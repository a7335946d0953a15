# Founds the trial consortium, unless the volume has one.
#
# It works in another folder and renames that last. No node has run in an unfinished folder, so
# the next attempt can safely begin again.
set -eu
cd /var/lib/twinledger
exec 9<.
flock 9
if [ -d trial ]; then
    echo "The consortium exists."
    exit
fi
rm -rf founding
mkdir founding
cd founding

members="plant maker service insurer"
for member in $members; do
    twinledger consortium join init "$member" --member "$member" --node "$member-1" \
        --peer-address "$member:7201" --client-address "$member:7101"
done
twinledger genesis create genesis.json --name "a trial in containers" \
    plant/join.json maker/join.json service/join.json insurer/join.json
for member in $members; do
    twinledger genesis sign genesis.json --key "$member/$member.admin.key"
done
for member in $members; do
    twinledger node setup "$member" genesis.json
done

# enrol.sh records these two identities once the nodes run.
for name in mirror connector; do
    mkdir "$name"
    twinledger keygen "plant/$name" --out "$name/identity.key" --json >"$name/identity.json"
    twinledger genesis profile genesis.json --out "$name/profile.toml"
    sed -i '1i key = "identity.key"' "$name/profile.toml" # relative, because the folder moves
done

# The mirror listens beyond its container, so it needs TLS and a login.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 -subj /CN=localhost \
    -addext subjectAltName=DNS:localhost,IP:127.0.0.1 -keyout mirror/tls.key -out mirror/tls.pem
(umask 077 && twinledger mirror login add admin plant/admin --generate --dir mirror >login.txt)

cd ..
sync --file-system founding
mv founding trial
sync .
