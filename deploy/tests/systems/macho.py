"""Checks a program for macOS for what would keep a Mac from starting it: macho.py FILE"""

import hashlib
import re
import struct
import subprocess
import sys
from collections import Counter
from pathlib import Path

OLDEST_MACOS = (12, 0)
FRAMEWORKS = ["CoreFoundation", "IOKit", "Security", "SystemConfiguration"]
SYSTEM_LIBRARIES = {
    *(f"/System/Library/Frameworks/{name}.framework/Versions/A/{name}" for name in FRAMEWORKS),
    *(f"/usr/lib/lib{name}.dylib" for name in ["System.B", "iconv.2", "objc.A"]),
}
# All other symbols are libSystem's.
OWNERS = {
    "_k?CF": "CoreFoundation",
    "_k?IO": "IOKit",
    "_k?Sec": "Security",
    "_k?SC": "SystemConfiguration",
    "_iconv": "libiconv",
    "_objc_": "libobjc",
}
EMBEDDED_SIGNATURE = 0xFADE0CC0
CODE_DIRECTORY = 0xFADE0C02
AD_HOC = 0x2
SHA256 = 2


def require(condition: object, problem: str) -> None:
    if not condition:
        sys.exit(f"{sys.argv[1]}: {problem}")


def dump(*options: str) -> str:
    return subprocess.check_output(["llvm-objdump", "--macho", *options, sys.argv[1]], text=True)


def check_headers(headers: str) -> None:
    flags = set(headers.partition("Load command")[0].split())
    missing = {"ARM64", "EXECUTE", "NOUNDEFS", "TWOLEVEL", "PIE"} - flags
    require(not missing, f"the header lacks {missing}")
    require("FORCE_FLAT" not in flags, "the header forces a flat namespace")
    require("LC_RPATH" not in headers, "it searches folders for libraries")
    require("sectname __unwind_info" in headers, "it has no tables by which a panic unwinds")
    require("platform macos" in headers, "it is not for macOS")
    [version] = re.findall(r"minos (\S+)", headers)
    require(tuple(map(int, version.split("."))) <= OLDEST_MACOS, f"it asks for macOS {version}")


def check_libraries() -> None:
    libraries = Counter(re.findall(r"\t(.*) \(compatibility", dump("--dylibs-used")))
    require(libraries, "found no libraries")
    for library, count in libraries.items():
        require(library in SYSTEM_LIBRARIES, f"{library} is not known as a library of macOS")
        require(count == 1, f"{library} is listed {count} times")


def check_imports() -> Counter[str]:
    """Returns the number of symbols from each library. A flat lookup names no library."""
    lines = dump("--bind", "--lazy-bind").replace("(weak_import)", "").splitlines()
    imports = {tuple(line.split()[-2:]) for line in lines if line.startswith("__")}
    require(imports, "found no imports")
    for library, symbol in imports:
        owners = (owner for prefix, owner in OWNERS.items() if re.match(prefix, symbol))
        owner = next(owners, "libSystem")
        require(library == owner, f"{symbol} is taken from {library}, not from {owner}")
    require("\n__" not in dump("--weak-bind"), "it looks for weak symbols in every library")
    return Counter(library for library, _ in sorted(imports))


def check_signature(headers: str, file: bytes) -> int:
    """Returns the number of signed pages."""
    found = re.findall(r"LC_CODE_SIGNATURE\s+cmdsize 16\s+dataoff (\d+)\s+datasize (\d+)", headers)
    require(len(found) == 1, f"it has {len(found)} signatures")
    start, size = map(int, found[0])
    require(start + size == len(file), "the signature is not at the end of the file")
    magic, _, _, slot, offset = struct.unpack_from(">5I", file, start)
    require((magic, slot) == (EMBEDDED_SIGNATURE, 0), "the signature has no code directory")

    directory = file[start + offset :]
    magic, _, _, flags, first_hash, _, _, count, limit = struct.unpack_from(">9I", directory)
    hash_size, hash_type, _, page_bits = directory[36:40]
    require((magic, hash_type) == (CODE_DIRECTORY, SHA256), "the signature doesn't use SHA-256")
    require(flags & AD_HOC, "the signature is not ad hoc")
    pages = range(0, start, 1 << page_bits)
    require((limit, count) == (start, len(pages)), "the signature doesn't cover the whole file")
    for index, page in enumerate(pages):
        digest = hashlib.sha256(file[page : min(page + pages.step, start)]).digest()
        matches = directory.startswith(digest, first_hash + index * hash_size)
        require(matches, f"page {index} doesn't match its hash")
    return len(pages)


def main() -> None:
    headers = dump("--private-headers")
    check_headers(headers)
    check_libraries()
    imports = ", ".join(f"{count} from {name}" for name, count in check_imports().items())
    pages = check_signature(headers, Path(sys.argv[1]).read_bytes())
    print(f"{sys.argv[1]}: {pages} signed pages; symbols: {imports}")


if __name__ == "__main__":
    main()
