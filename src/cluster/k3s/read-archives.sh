# shellcheck shell=sh
# Facts "archives": the sizes and times of the image archives that K3s imports when it starts, and whether it remembers them.
# Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # find-k3s.sh sets k3s_data

archive_files() {
  [ -d "$k3s_data/agent/images" ] || return 0
  cd "$k3s_data/agent/images" || return
  find -L . -type f \( -name '*.tar' -o -name '*.tar.*' -o -name '*.t[bgz]*' \) -exec stat -L -c '%s %y' {} + | head -n 1000
  if grep -qs size .cache.json; then echo cached; fi
  if [ -e .cni-migrate ]; then echo held; fi
}
emit archives.files archive_files
