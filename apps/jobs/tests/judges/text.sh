#!/usr/bin/env bash
# Fills a folder with 1.1 GB of real text from Debian's packages: a dictionary and Linux's sources,
# as files of 16 MiB. Installs nothing, and does nothing if the folder exists.
#
#     text.sh FOLDER
set -euo pipefail

folder=$(realpath -m "${1:?usage: text.sh FOLDER}")
[ -d "$folder" ] && exit
mkdir -p "$(dirname "$folder")"
work=$(mktemp -d "$folder.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"

apt-cache show linux-source >/dev/null 2>&1 || apt-get update -qq
linux=$(apt-cache depends linux-source | awk '/Depends: linux-source-/ { print $2 }')
apt-get download -qq dict-gcide "$linux"
for package in *.deb; do dpkg-deb -x "$package" root; done

mkdir text
{
    gzip -dc <root/usr/share/dictd/gcide.dict.dz
    tar -xOf root/usr/src/linux-source-*.tar.* --wildcards '*.c' '*.h' '*.rst'
} | iconv -c -f UTF-8 -t UTF-8 | split -C 16M -d -a 3 --additional-suffix .txt - text/part-
files=(text/*)
rm -f "${files[@]:66}"
mv text "$folder"
