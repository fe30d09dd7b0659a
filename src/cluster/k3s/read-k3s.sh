# shellcheck shell=sh
# Facts "k3s": version, files, and settings of containerd. Secrets are masked before anything is sent.
# Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # find-k3s.sh sets k3s_unit, k3s_other, k3s_env, k3s_program, k3s_config and k3s_data; path.sh sets bundled

masked_files() {
  for path in "$@"; do
    [ -f "$path" ] || continue
    printf '%s\0%s %.64s\0' "$path" "$(stat -L -c '%a %u %g' -- "$path")" "$(sha256sum <"$path")"
    mask <"$path" | base64
    printf '\0'
  done
}
# Any answer of the API will do. curl fails if nothing accepts, or if what accepts does not speak TLS.
local_api() {
  if has curl; then curl_in 3 -k -o /dev/null https://127.0.0.1:6444/ping
  else timeout $((3 * pace)) openssl s_client -connect 127.0.0.1:6444 </dev/null >/dev/null; fi
}
# Of these files, those that cannot be written. Of one that does not exist, its folder must be writable.
read_only() {
  for path in "$@"; do
    place=$path
    while [ ! -e "$place" ]; do place=$(dirname "$place"); done
    { [ -w "$place" ] && [ -w "${place%/*}/" ]; } || printf '%s\n' "$path"
  done
}
configs() {
  printf '%s\n' "$k3s_config"
  for path in "$k3s_config.d"/*; do case $path in *.[yY][aA][mM][lL] | *.[yY][mM][lL]) printf '%s\n' "$path" ;; esac; done
}
# Templates of containerd's configuration that replace K3s' own, or name CNI directories. Their texts may have passwords.
cni_templates() {
  for path in "$k3s_data"/agent/etc/containerd/config*.toml.tmpl; do
    [ -e "$path" ] || continue
    if grep -q '{{-* *template  *"base"  *\. *-*}}' "$path" && ! grep -qi '^[^#]*cni' "$path"; then continue; fi
    printf '%s\n' "$path"
  done
}
# K3s writes containerd's config.toml at each start, and later its own files for the kubelet. Only names are sent.
newer_files() {
  registries=$(setting private-registry)
  etc=$k3s_data/agent/etc
  find -L "${registries:-/etc/rancher/k3s/registries.yaml}" "$etc"/containerd/config*.toml.tmpl \
    "$etc"/containerd/config*.toml.d/*.toml "$etc"/kubelet.conf.d/*.conf -prune -type f \
    ! -name 00-k3s-defaults.conf ! -name 10-cli-config.conf -newer "$etc/containerd/config.toml" 2>/dev/null
}
# systemd also asks for a reload because of other units, so a file of this one must be newer too.
unloaded_files() {
  property FragmentPath "$k3s_env"
  edited=$(find -L "$value" "/etc/systemd/system/$k3s_unit.d"/*.conf -prune \
    -newer "$k3s_data/agent/etc/containerd/config.toml" 2>/dev/null)
  [ -n "$edited" ] && systemctl show "$k3s_unit" -p NeedDaemonReload | grep -qx NeedDaemonReload=yes && printf '%s\n' "$edited"
}
emit k3s.unit printf %s "$k3s_unit"
emit k3s.other printf %s "$k3s_other"
emit k3s.show k3s_show
if [ -n "$k3s_unit" ]; then
  k3s_files=$(printf '%s\n' "$k3s_env" |
    sed -nE 's/^(FragmentPath|DropInPaths)=(.*)/\2/p; s/^EnvironmentFiles=(.*) \(ignore_errors=.*/\1/p'; configs)
  # shellcheck disable=SC2086 # several files
  emit k3s.files masked_files $k3s_files
  # shellcheck disable=SC2086
  emit k3s.readonly read_only $k3s_files "$k3s_config.d"
  emit k3s.config printf %s "$k3s_config"
  if has k3s && [ "$(command -v k3s)" != "$bundled/k3s" ]; then k3s_program=k3s; else emit k3s.program printf %s "$k3s_program"; fi
  emit k3s.version timeout $((20 * pace)) "$k3s_program" --version
. ./read-cni-dirs.sh
  emit k3s.template find "$k3s_data/agent/etc/containerd" -name 'config*.toml.tmpl'
  emit k3s.cnitemplate cni_templates
  emit k3s.newer newer_files
  emit k3s.unloaded unloaded_files
  emit k3s.localapi local_api
fi
