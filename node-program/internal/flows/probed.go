package flows

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// NoteProbed tells the recorder and the watcher what a probe tries, so that they leave that out.
// They remember each note for minutes, so other targets of the same process need another number.
// Those of releases in shell read it too: the time, and for each target its id, namespace, address, port and kind.
func NoteProbed(number int, targets ...requests.Target) {
	text := fmt.Append(nil, time.Now().Unix())
	for _, target := range targets {
		text = fmt.Appendf(text, "\n-\t%s\t%s\t%d\t%s", target.Netns, target.Address, target.Port, target.Kind)
	}
	for _, one := range []noting{recorder, watcher} {
		// The folder is missing where that service does not run. A note that fails must not stop the probe.
		errs.Warn(errs.Ignore(store.Save(fmt.Sprintf("%s/probed.%d.%d", one.live(), os.Getpid(), number), string(text)), os.ErrNotExist))
	}
}

// readProbed reads those notes, and removes old ones. conntrack remembers a connection for two minutes.
// Of a namespace, a target has only the last part of the path.
func (s noting) readProbed(nowS int) (targets []requests.Target, err error) {
	files, err := store.Glob(s.live() + "/probed.*")
	err = errors.Join(err, errs.Each(files, func(file string) error {
		text, err := store.Text(file)
		atS, lines, _ := strings.Cut(text, "\n")
		if atS != "" && nowS-number(atS) > 150 {
			return store.Remove(file)
		}
		for line := range strings.SplitSeq(lines, "\n") {
			if words := append(strings.Split(line, "\t"), ""); len(words) > 4 {
				targets = append(targets, requests.Target{Netns: filepath.Base(words[1]), Address: words[2], Port: number(words[3]), Kind: words[4]})
			}
		}
		return err
	}))
	return targets, err
}

// forgetProbed removes old notes while nothing else reads them.
func (s noting) forgetProbed() error {
	_, err := s.readProbed(nowS())
	return err
}
