package handover

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/logs"
	"cni-migrate/node-program/internal/store"
)

// lastError keeps the keeper's last error for verify, also when it is over. Its file has one line:
// the uptimes of the first and the last round that failed, "lasts" or "over", and the text.
type lastError struct {
	file            string
	firstMs, lastMs int
	text, logged    string
}

// readLastError reads what the keeper before this one has noted, if that still lasted.
func (node *Node) readLastError() *lastError {
	last := &lastError{file: node.state.Live + "/error"}
	text, err := store.Text(last.file)
	errs.Warn(err)
	if words := strings.SplitN(text, " ", 4); len(words) == 4 && words[2] == "lasts" {
		_, err := fmt.Sscan(text, &last.firstMs, &last.lastMs)
		errs.Warn(errs.Wrap(err, "reading %s", last.file))
		last.text = words[3]
	}
	return last
}

var unprintable = regexp.MustCompile(`[^ -~]`)

// note notes how a round has ended. The journal gets each error once.
func (last *lastError) note(err error, nowMs int) error {
	if err == nil {
		if last.firstMs == 0 {
			return nil
		}
		// With a full /run, the file goes: it must not go on saying "lasts".
		err := store.Save(last.file, last.firstMs, last.lastMs, "over", last.text)
		if errs.IsFull(err) {
			err = store.Remove(last.file)
		}
		if err != nil {
			return err
		}
		logs.Info.Printf("over: %s", last.text)
		*last = lastError{file: last.file}
		return nil
	}
	last.lastMs, last.text = nowMs, fmt.Sprintf("%.300s", unprintable.ReplaceAllString(err.Error(), " "))
	last.firstMs = cmp.Or(last.firstMs, last.lastMs)
	if last.text != last.logged {
		logs.Error.Printf("%s", last.text)
		last.logged = last.text
	}
	// The journal has it, and would otherwise hear of a full /run in every round.
	return errs.Ignore(store.Save(last.file, last.firstMs, last.lastMs, "lasts", last.text), unix.ENOSPC)
}
