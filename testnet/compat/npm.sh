#!/usr/bin/env bash
# Checks that the npm package has all exports of a release, with types that still fit. Needs npm.
#
#   testnet/compat/npm.sh [COMMIT]     the last release unless named
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
release=${1:-$last_release}
unpack "$release" "$scratch/release"
old=$scratch/release/apps/web web=$root/apps/web
[[ -d $old ]] || { echo "${release::7} had no npm package"; exit; }

cd "$scratch"
cp -r "$web"/{compatible.ts,package.json,package-lock.json,src,tsconfig*.json} .
npm ci --ignore-scripts --prefer-offline --no-audit --no-fund --loglevel=error >/dev/null
PATH=$scratch/node_modules/.bin:$PATH
for package in "$old" .; do tsc -p "$package/tsconfig.build.json" --emitDeclarationOnly; done
tsx compatible.ts "$old" . || fail "programs written for ${release::7}'s npm package break"
echo "the npm package has all of ${release::7}'s exports"
