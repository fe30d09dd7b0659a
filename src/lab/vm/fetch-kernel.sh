# shellcheck shell=sh
# Unpacks the kernel of a Debian release. apt checks its signature, but with lists of its own: this machine's packages
# and its boot stay as they are. Runs under a lock.
# $1 folder for it   $2 mirror   $3 Debian release

[ -d "$1" ] && exit 0
umask 022
work=$1.partial
rm -rf "$work"
mkdir -p "$work/lists/partial" "$work/cache"
cd "$work" || exit
echo "deb [arch=amd64 target=Packages signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $2 $3 main" > sources.list
cat > apt.conf <<END
Dir::Etc::sourcelist "$work/sources.list";
Dir::Etc::sourceparts "-";
Dir::Etc::preferences "-";
Dir::Etc::preferencesparts "-";
Dir::State::lists "$work/lists";
Dir::State::status "/dev/null";
Dir::Cache "$work/cache";
#clear APT::Default-Release;
#clear APT::Update;
END
apt-get -c apt.conf -q --error-on=any update
package=$(apt-cache -c apt.conf depends linux-image-amd64 | awk '$2 ~ /^linux-image-[0-9]/ { print $2; exit }')
apt-get -c apt.conf -q download "$package"
dpkg-deb --extract ./*.deb unpacked
for base in unpacked/usr unpacked; do
  [ ! -d "$base/lib/modules" ] || depmod --basedir "$work/$base" "${package#linux-image-}"
done
mv unpacked "$1"
rm -rf "$work"
