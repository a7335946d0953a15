package twinledger

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// recallReporters reads which members have told earlier processes of protocol 3. Without them, a client
// that restarts and reaches only a liar would believe that no series is private.
func (l *Ledger) recallReporters(profile string) (err error) {
	if l.reportersFile, err = filepath.Abs(profile + ".protocol"); err != nil {
		return errorf(ErrConfigInvalid, "%w", err)
	}
	raw, err := os.ReadFile(l.reportersFile)
	if _, absence := os.Stat(l.reportersFile); err != nil && absence == nil {
		for _, n := range l.nodes { // a file that cannot be read may name any of them
			n.hasProtocol3.Store(true)
		}
	}
	for line := range strings.Lines(strings.TrimPrefix(string(raw), "\uFEFF")) {
		for _, n := range l.nodes {
			if strings.TrimSpace(line) == l.reporterLine(n) {
				n.hasProtocol3.Store(true)
			}
		}
	}
	return nil
}

// noteReporter notes that a node has told of protocol 3, also for later processes.
func (l *Ledger) noteReporter(n *node) {
	if n.hasProtocol3.Swap(true) {
		return
	}
	file, err := os.OpenFile(l.reportersFile, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o666)
	if err == nil {
		_, err = file.WriteString("\n" + l.reporterLine(n) + "\n") // the last line may be torn
		err = errors.Join(err, file.Sync(), file.Close())
	}
	if err != nil && !l.expectsProtocol3 && slices.ContainsFunc(l.nodes, func(n *node) bool { return !n.isOwn() }) {
		l.unsavedWarning.Do(func() {
			slog.Warn("twinledger: " + err.Error() + ". Make it writable, or set TWINLEDGER_EXPECT_PROTOCOL_3=1, " +
				"so that a lying node gets no private samples after a restart.")
		})
	}
}

func (l *Ledger) reporterLine(n *node) string { return fmt.Sprintf("%x %s", l.chainID, n.member) }

// reporters returns the nodes that have ever said that protocol 3 is agreed.
func (l *Ledger) reporters() []*node {
	return slices.DeleteFunc(slices.Clone(l.nodes), func(n *node) bool { return !n.hasProtocol3.Load() })
}
