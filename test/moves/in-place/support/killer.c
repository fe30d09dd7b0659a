// killer NUMBER COMMAND...: runs the command, and kills its process group just before the nodes' program makes its change with
// that number. A change is a system call that writes: to netlink, a table of BPF, the agent or a file's name, or that starts
// another program. /run/changes lists them.
#define _GNU_SOURCE
#include <linux/bpf.h>
#include <linux/netlink.h>
#include <linux/rtnetlink.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

static int is_program(pid_t thread) {
  char link[64], path[256] = "";
  sprintf(link, "/proc/%d/exe", thread);
  return readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/data/cni-migrate/");
}

static void peek(pid_t thread, unsigned long address, void *into, size_t size) {
  process_vm_readv(thread, &(struct iovec){into, size}, 1, &(struct iovec){(void *)address, size}, 1, 0);
}

// Writes what the change is into `what`. Returns 0 for any other call.
static int is_change(pid_t thread, struct __ptrace_syscall_info *call, char *what) {
  uint64_t *argument = call->entry.args;
  struct msghdr { void *name; int name_size; struct iovec *parts; } message = {0};
  struct iovec part = {(void *)argument[1], 0};
  struct nlmsghdr head = {0};
  switch (call->entry.nr) {
  case SYS_sendmsg:
    peek(thread, argument[1], &message, sizeof message);
    peek(thread, (unsigned long)message.parts, &part, sizeof part);
    // fall through
  case SYS_sendto:
    peek(thread, (unsigned long)part.iov_base, &head, sizeof head);
    sprintf(what, "netlink %#x", head.nlmsg_type);
    // Of netfilter, only conntrack's NEW and DELETE. Of rtnetlink, every fourth type is a GET.
    return head.nlmsg_type > 255 ? head.nlmsg_type == 0x100 || head.nlmsg_type == 0x102 : head.nlmsg_type % 4 != RTM_GETLINK % 4;
  case SYS_bpf:
    strcpy(what, "bpf");
    // Only the first two entries: each round of a test adds connections, and it would never reach the end.
    static int entries = 0;
    return argument[0] == BPF_MAP_UPDATE_ELEM && ++entries <= 2;
  case SYS_write:
    peek(thread, argument[1], what, 24);
    return !strncmp(what, "PUT /", 5) || !strncmp(what, "POST /", 6) || !strncmp(what, "DELETE /", 8);
  case SYS_renameat:
  case SYS_unlinkat:
    peek(thread, argument[1], what, 80);
    return 1;
  case SYS_execve:
    peek(thread, argument[0], what, 80);
    return 1;
  }
  return 0;
}

int main(int count, char **arguments) {
  int left = atoi(arguments[1]), status;
  FILE *changes = fopen("/run/changes", "we");
  pid_t first = fork(), thread;
  if (first == 0) {
    ptrace(PTRACE_TRACEME, 0, 0, 0);
    execvp(arguments[2], arguments + 2);
    return 127;
  }
  waitpid(first, &status, 0);
  ptrace(PTRACE_SETOPTIONS, first, 0,
         PTRACE_O_TRACESYSGOOD | PTRACE_O_TRACECLONE | PTRACE_O_TRACEFORK | PTRACE_O_TRACEVFORK | PTRACE_O_TRACEEXEC);
  ptrace(PTRACE_CONT, first, 0, 0);
  while ((thread = waitpid(-1, &status, __WALL)) > 0) {
    if (!WIFSTOPPED(status)) {
      if (thread == first) return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
      continue;
    }
    int signal = WSTOPSIG(status), is_call = signal == (SIGTRAP | 0x80);
    struct __ptrace_syscall_info call = {0};
    char what[96] = "";
    if (is_call) ptrace(PTRACE_GET_SYSCALL_INFO, thread, sizeof call, &call);
    if (call.op == PTRACE_SYSCALL_INFO_ENTRY && is_change(thread, &call, what)) {
      fprintf(changes, "%s\n", what);
      fflush(changes);
      // The call must not go on when this process ends.
      if (--left == 0) kill(thread, SIGKILL), kill(0, SIGKILL);
    }
    int passed = is_call || signal == SIGTRAP || signal == SIGSTOP ? 0 : signal;
    // A keeper that the command starts is in another group.
    if (getpgid(thread) != getpgrp()) ptrace(PTRACE_DETACH, thread, 0, passed);
    else ptrace(is_call || is_program(thread) ? PTRACE_SYSCALL : PTRACE_CONT, thread, 0, passed);
  }
  return 1;
}
