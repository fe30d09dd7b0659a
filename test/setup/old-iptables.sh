# shellcheck shell=sh
# Downloads Debian 11's iptables 1.8.7 into the folder $1, and unpacks it in $1/root. Installs nothing.

[ ! -d "$1" ] || exit 0
work=$(mktemp -d "$1.XXXXXX")
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/lists/partial" "$work/packages"
cd "$work/packages" || exit
cat > ../apt.conf <<END
Dir::Etc::sourcelist "$work/sources.list";
Dir::Etc::sourceparts "-";
Dir::State::lists "$work/lists";
Dir::State::status "/dev/null";
Dir::Cache "$work";
Acquire::Languages "none";
APT::Sandbox::User "root";
#clear Acquire::IndexTargets::deb::DEP-11;
#clear APT::Default-Release;
#clear APT::Update;
END
# Debian moves a release to its archive some time after its support has ended.
for mirror in deb.debian.org archive.debian.org; do
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://$mirror/debian bullseye main" > ../sources.list
  if apt-get -c ../apt.conf -q --error-on=any update; then break; fi
done
apt-get -c ../apt.conf -q download iptables libxtables12 libip4tc2 libip6tc2
for package in *.deb; do dpkg-deb -x "$package" root; done
mv -T "$work/packages" "$1"
