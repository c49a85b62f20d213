"""The cryptography of docs/reference/private-design.md. A `seed` is an Ed25519 secret key."""

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from blake3 import blake3
from mnemonic import Mnemonic
from nacl.exceptions import CryptoError
from nacl.secret import Aead
from nacl.signing import SigningKey, VerifyKey
from pyhpke import AEADId, CipherSuite, KDFId, KEMId, OpenError

from archive import Entry, require

HPKE = CipherSuite.new(KEMId.DHKEM_X25519_HKDF_SHA256, KDFId.HKDF_SHA256, AEADId.CHACHA20_POLY1305)
CIPHERTEXT, KEY_RECORD, GROUNDS = b"\x81", b"\x82", b"\x83"
CHUNK_BYTES = 65_536
TAG_BYTES = 16


def derive(name: str, *parts: bytes) -> bytes:
    """The function that the design calls `H`."""
    return blake3(b"".join(parts), derive_key_context=f"aether 2027-01 {name} v1").digest()


def seed_from_key_file(path: Path) -> bytes:
    title, seed, _checksum = path.read_text().splitlines()
    require(title == "aether secret key v1", f"{path} is not a key file")
    return bytes.fromhex(seed)


def bits_from_words(words: str) -> bytes:
    return bytes(Mnemonic("english").to_entropy(words.split()))


def seed_from_words(words: str) -> bytes:
    return derive("person key", bits_from_words(words))


def public_key(seed: bytes) -> bytes:
    return bytes(SigningKey(seed).verify_key)


def key_id(key: bytes) -> bytes:
    return derive("content key id", key)


@dataclass(frozen=True)
class KeyRecord:
    recipient: bytes
    key_id: bytes
    grounds_hash: bytes
    encapsulated: bytes
    encrypted: bytes

    @staticmethod
    def parse(op: bytes) -> "KeyRecord":
        require(len(op) == 177 and op.startswith(KEY_RECORD), "malformed key record")
        return KeyRecord(op[1:33], op[33:65], op[65:97], op[97:129], op[129:])

    @staticmethod
    def seal(key: bytes, space: bytes, recipient: bytes) -> "KeyRecord":
        public = bytes(VerifyKey(recipient).to_curve25519_public_key())
        encapsulated, context = HPKE.create_sender_context(
            HPKE.kem.deserialize_public_key(public),
            info=derive("key record info", space, recipient),
            eks=HPKE.kem.derive_key_pair(derive("key record seed", key, space, recipient)),
        )
        return KeyRecord(recipient, key_id(key), key[32:], encapsulated, context.seal(key[:32]))

    def open(self, seed: bytes, space: bytes) -> bytes | None:
        """Tries the seed, whoever the record is addressed to."""
        secret = bytes(SigningKey(seed).to_curve25519_private_key())
        context = HPKE.create_recipient_context(
            self.encapsulated,
            HPKE.kem.deserialize_private_key(secret),
            info=derive("key record info", space, self.recipient),
        )
        with suppress(OpenError):
            key = context.open(self.encrypted) + self.grounds_hash
            require(key_id(key) == self.key_id, "key differs from its record's id")
            return key
        return None


@dataclass(frozen=True)
class Ciphertext:
    entry: Entry
    key_id: bytes
    nonce: bytes
    encrypted: bytes
    associated: bytes

    @staticmethod
    def parse(op: bytes, space: bytes, entry: Entry) -> "Ciphertext":
        require(op.startswith(CIPHERTEXT), "malformed ciphertext")
        associated = space + entry.feed + entry.number + op[1:33]
        return Ciphertext(entry, op[1:33], op[33:57], op[57:], associated)

    def open(self, key: bytes) -> bytes | None:
        """Tries the key, whichever one the ciphertext names."""
        cipher = Aead(derive("content cipher key", key))
        with suppress(CryptoError):
            return cipher.decrypt(self.encrypted, self.associated, self.nonce)
        return None


def decrypt_file(key: bytes, encrypted: bytes) -> bytes:
    step = CHUNK_BYTES + TAG_BYTES
    last = len(encrypted) // step
    chunks = []
    for index in range(last + 1):
        nonce = bytes(15) + index.to_bytes(8, "big") + bytes([index == last])
        chunks.append(Aead(key).decrypt(encrypted[index * step : (index + 1) * step], b"", nonce))
    return b"".join(chunks)
