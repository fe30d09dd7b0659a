package handover

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"

	"cni-migrate/node-program/internal/store"
)

// notes keeps the last error for verify, also when it is over. Its file has one line:
// the uptimes of the first and the last round that failed, "lasts" or "over", and the text.
type notes struct {
	firstMs, lastMs int
	text, logged    string
}

const notesFile = store.Live + "/error"

func readNotes() *notes {
	words := strings.SplitN(store.Text(notesFile), " ", 4)
	if len(words) < 4 || words[2] != "lasts" {
		return &notes{}
	}
	firstMs, _ := strconv.Atoi(words[0])
	lastMs, _ := strconv.Atoi(words[1])
	return &notes{firstMs: firstMs, lastMs: lastMs, text: words[3]}
}

var unprintable = regexp.MustCompile(`[^ -~]`)

// The journal gets each error once.
func (n *notes) note(problem error) {
	if problem == nil {
		if n.firstMs != 0 && store.Save(notesFile, n.firstMs, n.lastMs, "over", n.text) == nil {
			*n = notes{}
		}
		return
	}
	n.lastMs, n.text = store.UptimeMs(), fmt.Sprintf("%.300s", unprintable.ReplaceAllString(problem.Error(), " "))
	n.firstMs = cmp.Or(n.firstMs, n.lastMs)
	if n.text != n.logged {
		fmt.Fprintln(os.Stderr, n.text)
		n.logged = n.text
	}
	_ = store.Save(notesFile, n.firstMs, n.lastMs, "lasts", n.text)
}
