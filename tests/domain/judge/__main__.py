"""What a Windows queue manager (Server 2016 or later, default settings) does, according to Microsoft's documents.

The judge is independent of the code under test: change it only on the evidence of those documents or of Windows.
A comment that starts with "Reading" marks a choice made where the text is ambiguous or contradicts itself.

JUDGE_LDAP_URL, JUDGE_LDAP_USER, JUDGE_LDAP_PASSWORD and JUDGE_LDAP_BASE name the directory; without the URL the
machine is in a workgroup. The verdict is one JSON object. A non-zero exit means that the judge itself failed.
"""

import argparse
import json
from pathlib import Path

from receiver import receive
from sender import lookup
from wire import Refusal


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(dest="command", required=True)
    receiving = commands.add_parser("receive", help="check a UserMessage packet as its destination")
    receiving.add_argument("packet", type=Path)
    receiving.add_argument("--key", type=Path, help="the destination's private exchange key (PEM)")
    sending = commands.add_parser("lookup", help="find a public queue, its host and its key as a sender")
    sending.add_argument("queue", help=r"computer\queue or PUBLIC=guid")
    args = parser.parse_args()
    try:
        if args.command == "receive":
            print(json.dumps(receive(args.packet.read_bytes(), args.key.read_bytes() if args.key else None)))
        else:
            print(json.dumps(lookup(args.queue)))
    except Refusal as refusal:
        print(json.dumps({"refused": refusal.name, "reason": refusal.reason}))


if __name__ == "__main__":
    main()
