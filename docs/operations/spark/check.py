"""Checks the lake in parallel. Arguments: PARTS, then the options that name the mirror."""

import json
import subprocess
import sys

from pyspark.sql import SparkSession

parts, options = int(sys.argv[1]), sys.argv[2:]


def mirror(*words: str) -> dict:
    """Runs a command of the mirror, and returns what it says of the lake."""
    command = [sys.executable, "-m", "twinledger.cli", "mirror", *words, "--json", *options]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if not (result := json.loads(done.stdout or "{}").get("iceberg")):
        raise RuntimeError(done.stderr or "This mirror has no lake.")
    return result


step = mirror("status")["public_height"] // parts + 1
ranges = [f"{part * step}-{(part + 1) * step - 1}" for part in range(parts - 1)]
ranges.append(f"{(parts - 1) * step}-")

tasks = SparkSession.builder.getOrCreate().sparkContext.parallelize(ranges, parts)
results = tasks.map(lambda heights: mirror("check", "--heights", heights)).collect()

findings = sorted({" ".join(each.values()) for result in results for each in result["findings"]})
if any(each["erased_files"] for each in results):
    findings.append("The lake still has erased samples.")
print(sum(each["compared_rows"] for each in results), "rows were compared with the mirror.")
print(sum(each["uncompared_rows"] for each in results), "private rows were checked only by digest.")
print("\n".join(findings) or "The lake is sound.")
sys.exit(1 if findings else 0)
