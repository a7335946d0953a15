# Makes the topic at the broker $1, and the twin of the connectors' positions, unless they exist.
set -eu

python3 - "$1" <<'END'
import sys
from confluent_kafka.admin import AdminClient, NewTopic

admin = AdminClient({"bootstrap.servers": sys.argv[1]})
if "readings" not in admin.list_topics(timeout=120).topics:  # waits for the broker's start
    admin.create_topics([NewTopic("readings", 6, 1)])["readings"].result()
END

if ! answer=$(twinledger twin create kafka-plant 2>&1); then
    echo "$answer" | grep --quiet TWIN_EXISTS || { echo "$answer" >&2; exit 1; }
fi
