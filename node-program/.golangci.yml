# test/node-program.ts runs the release of golangci-lint that tools/go.mod names.
version: "2"

linters:
  default: none
  enable:
    - errcheck
    - errorlint
    - forbidigo
    - godoclint
    - govet
    - ineffassign
    - nilerr
    - nolintlint
    - revive
    - staticcheck
    - unused
    - wrapcheck
  settings:
    errcheck:
      check-blank: true
      # Closing these can lose nothing. store.Put checks the one file whose Close can.
      exclude-functions:
        - (*github.com/cilium/ebpf.Map).Close
        - (*github.com/cilium/ebpf.Program).Close
        - (*github.com/cilium/ebpf/btf.Handle).Close
        - (*github.com/mdlayher/netlink.Conn).Close
        - (*github.com/ti-mo/conntrack.Conn).Close
        - (*github.com/vishvananda/netns.NsHandle).Close
        - (*net.UnixListener).Close
        - (*net.conn).Close
        - (*os.File).Close
        - (io.Closer).Close
        - (net.Conn).Close
        - golang.org/x/sys/unix.Close
    forbidigo:
      forbid:
        - pattern: ^filepath\.Glob$
          msg: it takes a folder that it can't read for an empty one. Use store.Glob
        - pattern: ^netlink\.(LinkByName|LinkByIndex|LinkList|AddrList|RuleList)$
          msg: the package kernel has these, tells "missing" from "failed", and repeats a dump that was interrupted
    godoclint:
      default: none
      enable: [start-with-name]
      options:
        start-with-name:
          include-unexported: true
    nolintlint:
      require-explanation: true
      require-specific: true
    wrapcheck:
      # Our own errors have their context. Those of os and net name the operation, and its path or address.
      ignore-package-globs: [cni-migrate/node-program/*, os, net]
      extra-ignore-sigs: [cmp.Or, types.NewError(]
  exclusions:
    rules:
      - path: ^internal/kernel/
        linters: [forbidigo]
        text: netlink
      # It is an alias of an exported type.
      - linters: [revive]
        text: unexported type \w+\.nothing

formatters:
  enable: [gofmt]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
