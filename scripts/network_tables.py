"""Store the outputs of vsr's networks, after you add a network or change its output on purpose.

    python scripts/network_tables.py NAME...

It runs the networks of these names in tests/golden/network_outputs.json, and stores their outputs there.
"""

import argparse
import json
import sys
from pathlib import Path

ROOT = Path(__file__).parents[1]
OUTPUTS = ROOT / "tests" / "golden" / "network_outputs.json"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="+", metavar="NAME", help="types of networks")
    names = parser.parse_args().names
    sys.path[:0] = [str(ROOT), str(ROOT / "tests" / "support")]  # vsr need not be installed
    write_outputs(names)


def write_outputs(names: list[str]) -> None:
    from example_outputs import example_output

    from vsr.registry import NETWORKS

    examples = json.loads(OUTPUTS.read_text())
    if unknown := set(names) - {example["type"] for example in examples}:
        sys.exit(f"{OUTPUTS}: expected a line for {', '.join(unknown)}, got none. Add one with small arguments.")
    for example in examples:
        if example["type"] in names:
            example["output"] = example_output(NETWORKS.get(example["type"]), example["arguments"])
    OUTPUTS.write_text("[\n" + ",\n".join(map(json.dumps, examples)) + "\n]\n")


if __name__ == "__main__":
    main()
