"""Decrypts the messages of a transparent route using only their headers and the receiver's private key, and prints
each plaintext on its own line. It uses a function of the example consumer."""

import runpy
import sys

import pika
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.serialization import load_pem_private_key

uri, queue, key_file, count = sys.argv[1], sys.argv[2], sys.argv[3], int(sys.argv[4])
with open(key_file, "rb") as file:
    private_key = load_pem_private_key(file.read(), password=None)
# Timeout in seconds, generous enough for a busy machine.
PATIENCE = 120
AES = {0x660E: 16, 0x660F: 24, 0x6610: 32}
example = runpy.run_path("examples/transparent/consumer.py")


def opened(headers, body):
    assert headers["msmq-encrypted"] is True, headers
    key = private_key.decrypt(headers["msmq-dest-symm-key"][12:][::-1], PKCS1v15())
    assert len(key) == AES[headers["msmq-encryption-alg"]], headers
    plaintext, is_padded = example["decrypt"](key, body)
    assert is_padded, headers
    return plaintext


parameters = pika.URLParameters(uri)
parameters.socket_timeout = parameters.stack_timeout = PATIENCE
connection = pika.BlockingConnection(parameters)
channel = connection.channel()
seen = 0
for method, properties, body in channel.consume(queue, inactivity_timeout=PATIENCE):
    if method is None:
        sys.exit(f"only {seen} of {count} messages arrived")
    print(opened(properties.headers, body).decode(), flush=True)
    channel.basic_ack(method.delivery_tag)
    seen += 1
    if seen == count:
        break
channel.cancel()
connection.close()
