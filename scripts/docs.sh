#!/usr/bin/env bash
# Builds the documentation site, and fails on a dead link or anchor. Optional arguments: the tree with the pages, and
# the folder to build in. The generator is installed from PyPI at the versions of docs-requirements.txt.
set -euo pipefail
cd "$(dirname "$0")/.."

tree=${1:-.}
folder=${2:-${SCRATCH:-.build}/docs}
environment=${SCRATCH:-.build}/docs-venv

if ! cmp -s scripts/docs-requirements.txt "$environment/installed.txt"; then
  python3 -m venv --clear "$environment"
  "$environment/bin/pip" install --quiet --disable-pip-version-check --requirement scripts/docs-requirements.txt
  cp scripts/docs-requirements.txt "$environment/installed.txt"
fi

rm -rf "$folder/pages"
"$environment/bin/python" scripts/docs-pages.py "$tree" "$folder/pages"
cp "$tree/mkdocs.yml" "$folder"
"$environment/bin/zensical" build --clean --strict --config-file "$folder/mkdocs.yml"
"$environment/bin/python" scripts/docs-search.py "$folder/site/search.json"
"$environment/bin/python" scripts/docs-copy.py "$folder/site"
echo "To read the site: python3 -m http.server -b 127.0.0.1 -d $folder/site"
