"""Decrypts the messages of a transparent route using only their headers and the receiver's private key, and prints
each plaintext on its own line."""

import sys

import pika
from cryptography.hazmat.primitives.asymmetric import padding
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.padding import PKCS7
from cryptography.hazmat.primitives.serialization import load_pem_private_key

uri, queue, key_file, count = sys.argv[1], sys.argv[2], sys.argv[3], int(sys.argv[4])
with open(key_file, "rb") as file:
    private_key = load_pem_private_key(file.read(), password=None)
# Timeout in seconds, generous enough for a busy machine.
PATIENCE = 120
AES = {0x660E: 16, 0x660F: 24, 0x6610: 32}


def opened(headers, body):
    assert headers["msmq-encrypted"] is True, headers
    # SIMPLEBLOB: an 8-byte header, a 4-byte key exchange algorithm, then the little-endian RSA ciphertext.
    blob = headers["msmq-dest-symm-key"]
    key = private_key.decrypt(blob[12:][::-1], padding.PKCS1v15())
    assert len(key) == AES[headers["msmq-encryption-alg"]], headers
    decryptor = Cipher(algorithms.AES(key), modes.CBC(bytes(16))).decryptor()
    unpadder = PKCS7(128).unpadder()
    return unpadder.update(decryptor.update(body) + decryptor.finalize()) + unpadder.finalize()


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
