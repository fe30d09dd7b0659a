// Package logs writes to stderr, which is the run's log or the node's journal. In the journal, each line has its level.
package logs

import (
	"fmt"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// Level is a priority of syslog. systemd reads it from the start of a line: sd-daemon(3).
type Level int

// The levels that this program uses.
const (
	Error   Level = 3
	Warning Level = 4
	Info    Level = 6
)

var isJournal = sync.OnceValue(func() bool { return isStream(unix.Stderr, os.Getenv("JOURNAL_STREAM")) })

// isStream compares device and inode, as systemd.exec(5) asks: the CNI plugin inherits K3s' variable, but not its stderr.
func isStream(fd int, stream string) bool {
	var status unix.Stat_t
	return stream != "" && unix.Fstat(fd, &status) == nil && stream == fmt.Sprintf("%d:%d", status.Dev, status.Ino)
}

// Printf logs one message, which may have several lines.
func (level Level) Printf(format string, arguments ...any) {
	text := fmt.Sprintf(format, arguments...)
	if isJournal() {
		prefix := fmt.Sprintf("<%d>", level)
		text = prefix + strings.ReplaceAll(text, "\n", "\n"+prefix)
	}
	fmt.Fprintln(os.Stderr, text)
}
