"""Without kube-proxy, programs on a node's cgroup translate the addresses of Services, for the sockets that were made in it."""


def join_cgroup(folder):
    with open(f'{folder}/cgroup.procs', 'w') as members:
        members.write('0')


def cgroup_in(file):
    """The folder of the cgroup v2 that a process's file `cgroup` names."""
    with open('/proc/self/mounts') as mounts, open(file) as groups:
        root = next(line.split()[1] for line in mounts if line.split()[2] == 'cgroup2')
        return root + next(line[3:].strip() for line in groups if line.startswith('0::'))
