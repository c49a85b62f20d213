#!/usr/bin/env bash
# Tests the zip file, the wheel and the npm packages for Windows, and what their program imports.
# shellcheck source=deploy/tests/common.sh
source "$(dirname "$0")/common.sh"
# shellcheck source=deploy/tests/systems/shared.sh
source "$tests/systems/shared.sh"
need llvm-objdump npm python3
package_for windows
label="tested under Wine"

python3 -m zipfile --extract "$AETHER_PACKAGES"/aether-*-windows-amd64.zip archive
folder=$(echo archive/*)
program=$folder/aether.exe
has_only "$folder" aether.exe README.md "${licence_files[@]}"
is_labelled "$folder/README.md"
check_licences "$folder" rtnetlink windows-sys "MinGW-w64's runtime"

# Windows 10 has all of these. It has none of MinGW's, such as libwinpthread-1.dll.
system='advapi32|api-ms-win-core-.*|bcrypt|bcryptprimitives|combase|crypt32|iphlpapi|kernel32'
system+='|ktmw32|msvcrt|netapi32|ntdll|ole32|oleaut32|pdh|powrprof|propsys|psapi|rpcrt4|secur32'
system+='|shell32|user32|userenv|ws2_32'
llvm-objdump --private-headers "$program" >headers
expect 0 "(Windows CUI)" grep ^Subsystem headers
sed -n 's/.*DLL Name: //p' headers >imports
grep -qix kernel32.dll imports || fail "found no imports in $program"
! grep -Eivx "($system)\.dll" imports || fail "the DLLs above are not known as Windows' own"

"$root/deploy/build.sh" --program "$program" --out again program >/dev/null
is_the_program again/aether-*-windows-amd64.exe

check_wheel win_amd64 win32
check_npm win32 x64
echo "windows: ok"
