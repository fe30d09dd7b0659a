# shellcheck shell=sh
# Lets SELinux enforce Debian's policy from the first boot. Runs inside the root file system, and loads no policy.

sed -i 's/^SELINUX=.*/SELINUX=enforcing/' /etc/selinux/config
# On RHEL, a unit that starts a plain program is unconfined, and so is all that it runs. One that starts a shell is
# initrc_t, whose ip and iptables are confined. Debian makes both initrc_t. A second module can't overrule that.
cd /tmp || exit
semodule --cil --extract base
debians='(typetransition init_t bin_t process initrc_t)'
grep -qxF "$debians" base.cil
sed -i "s/^$debians\$/(typetransition init_t bin_t process unconfined_t)/" base.cil
# The second is the domain of its mount, which the kubelet runs.
printf '(roletype system_r %s)\n' unconfined_t unconfined_mount_t >> base.cil
# Debian's policy does not let firewalld answer firewall-cmd.
echo '(typepermissive firewalld_t)' >> base.cil
semodule --noreload --install base.cil
rm base.cil
