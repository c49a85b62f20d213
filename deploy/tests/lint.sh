#!/usr/bin/env bash
# Lints the scripts of deploy/, and the workflows. run.sh installs the linters.
# shellcheck source=deploy/tests/common.sh
source "$(dirname "$0")/common.sh"
need actionlint mypy npm ruff shellcheck
cd "$root"

actionlint .github/workflows/*.yml
find deploy -name '*.sh' \
    -exec shellcheck --external-sources deploy/debian/p{ostinst,rerm,ostrm} {} +

ruff check --quiet --no-cache deploy
ruff format --check --quiet --no-cache --line-length 100 deploy
find deploy -name '*.py' -exec mypy --strict --no-error-summary --cache-dir "$scratch/mypy" {} +

[[ -d apps/web/node_modules ]] ||
    npm ci --prefix apps/web --ignore-scripts --prefer-offline --no-audit --no-fund --silent
web=apps/web/node_modules
$web/.bin/tsc --noEmit --strict --allowJs --checkJs --skipLibCheck --target es2023 \
    --module nodenext --typeRoots $web/@types --types node deploy/npm/aether.js
$web/.bin/prettier --check --log-level warn --print-width 100 deploy/npm/*.{js,json}
$web/.bin/eslint --config apps/web/eslint.config.mjs deploy/npm
echo "lint: ok"
