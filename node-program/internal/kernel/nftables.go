package kernel

import (
	"errors"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
)

// dumpNftables lists the rules or the sets of a table, as the kernel's messages. Of rules, a chain may be named too.
func dumpNftables(kind int, family uint8, table, chain string) ([][]byte, error) {
	messages, err := Whole(func() ([][]byte, error) {
		request := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_NFTABLES<<8|kind, unix.NLM_F_DUMP)
		request.AddData(&nl.Nfgenmsg{NfgenFamily: family})
		// NFTA_SET_TABLE has the same number.
		request.AddData(nl.NewRtAttr(unix.NFTA_RULE_TABLE, nl.ZeroTerminated(table)))
		if chain != "" {
			request.AddData(nl.NewRtAttr(unix.NFTA_RULE_CHAIN, nl.ZeroTerminated(chain)))
		}
		return request.Execute(unix.NETLINK_NETFILTER, 0)
	})
	return messages, errs.Wrap(errs.Ignore(err, unix.ENOENT), "reading the table %s of nftables", table)
}

// HasRulesOrSets tells whether a table of nftables has any.
func HasRulesOrSets(family uint8, table string) (bool, error) {
	rules, rulesErr := dumpNftables(unix.NFT_MSG_GETRULE, family, table, "")
	sets, setsErr := dumpNftables(unix.NFT_MSG_GETSET, family, table, "")
	return len(rules)+len(sets) > 0, errors.Join(rulesErr, setsErr)
}
