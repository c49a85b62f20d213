"""Drives the `age` program, the format's reference implementation."""

import os
import secrets
import subprocess
from pathlib import Path

from nodes import TIMEOUT_SECONDS, Arg


def run(*args: Arg, stdin: bytes = b"") -> bytes:
    return subprocess.check_output(args, input=stdin, timeout=TIMEOUT_SECONDS)


class Identity:
    """A new key pair, and the flags with which aether uses it."""

    def __init__(self, file: Path) -> None:
        self.file = file
        run("age-keygen", "-o", file)
        self.recipient = run("age-keygen", "-y", file).decode().strip()
        self.encrypt_flags = ["--recipient", self.recipient]
        self.decrypt_flags = ["--identity", str(file)]

    def encrypt(self, data: bytes) -> bytes:
        return run("age", "--recipient", self.recipient, stdin=data)

    def decrypt(self, data: bytes) -> bytes:
        return run("age", "--decrypt", "--identity", self.file, stdin=data)


class Passphrase:
    """A new passphrase, and the flags with which aether uses it."""

    def __init__(self, file: Path) -> None:
        self.file = file
        file.write_bytes(f"grüne {secrets.token_hex(8)}\n".encode())
        self.encrypt_flags = self.decrypt_flags = ["--passphrase-file", str(file)]

    def encrypt(self, data: bytes) -> bytes:
        return self.run_in_terminal("--passphrase", data)

    def decrypt(self, data: bytes) -> bytes:
        return self.run_in_terminal("--decrypt", data)

    def run_in_terminal(self, flag: str, data: bytes) -> bytes:
        """age takes a passphrase only from a terminal, and asks twice for a new one."""
        source = self.file.with_suffix(".input")
        source.write_bytes(data)
        keyboard, terminal = os.openpty()
        try:
            os.write(keyboard, self.file.read_bytes() * 2)
            command = ["setsid", "--ctty", "--wait", "age", flag, str(source)]
            return subprocess.check_output(command, stdin=terminal, timeout=TIMEOUT_SECONDS)
        finally:
            os.close(keyboard)
            os.close(terminal)


Key = Identity | Passphrase
