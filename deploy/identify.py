"""Prints what a program runs on, or fails if no package is made for that: identify.py FILE

The line is linux-amd64, linux-arm64, windows-amd64, or macos-arm64 with the oldest macOS.
"""

import sys
from pathlib import Path

ELF_MACHINES = {0x3E: "linux-amd64", 0xB7: "linux-arm64"}
PE_AMD64 = b"PE\0\0\x64\x86"
PE_IS_DLL = 0x2000
MACHO_ARM64 = b"\xcf\xfa\xed\xfe\x0c\0\0\x01"
MACHO_EXECUTE = 2
LC_BUILD_VERSION = 0x32
PLATFORM_MACOS = 1


def identify(head: bytes) -> str | None:
    def number(offset: int, size: int = 4) -> int:
        return int.from_bytes(head[offset : offset + size], "little")

    if head.startswith(b"\x7fELF"):
        return ELF_MACHINES.get(number(18, 2))
    if head.startswith(b"MZ"):
        header = number(0x3C)
        if head.startswith(PE_AMD64, header) and not number(header + 22, 2) & PE_IS_DLL:
            return "windows-amd64"
    if head.startswith(MACHO_ARM64) and number(12) == MACHO_EXECUTE:
        command = 32
        end = command + number(20)
        while command < end and (size := number(command + 4)):
            if number(command) == LC_BUILD_VERSION and number(command + 8) == PLATFORM_MACOS:
                return f"macos-arm64 {number(command + 14, 2)}"
            command += size
    return None


def main() -> None:
    try:
        with Path(sys.argv[1]).open("rb") as file:
            print(identify(file.read(1 << 16)) or sys.exit(1))
    except OSError as error:
        sys.exit(f"can't read {sys.argv[1]}: {error.strerror}")


if __name__ == "__main__":
    main()
