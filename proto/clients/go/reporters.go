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
func (l *Ledger) recallReporters(profile string) error {
	profile, err := filepath.Abs(profile)
	if err != nil {
		return errorf(ErrConfigInvalid, "%w", err)
	}
	l.reporterFiles = []string{profile + ".protocol"}
	if target, err := filepath.EvalSymlinks(profile); err == nil && target != profile {
		l.reporterFiles = append(l.reporterFiles, target+".protocol")
	}
	for _, path := range l.reporterFiles {
		raw, err := os.ReadFile(path)
		if _, absence := os.Stat(path); err != nil && absence == nil {
			for _, n := range l.nodes { // a file that cannot be read may name any of them
				n.hasProtocol3.Store(true)
			}
		}
		for line := range strings.Lines(strings.TrimPrefix(string(raw), "\uFEFF")) {
			if member, ok := strings.CutPrefix(strings.TrimSpace(line), fmt.Sprintf("%x ", l.chainID)); ok {
				l.recall(member)
			}
		}
	}
	return nil
}

func (l *Ledger) recall(member string) {
	for _, n := range l.nodes {
		if n.member == member {
			n.hasProtocol3.Store(true)
		}
	}
	if countMembers(l.nodes) > 1 { // a client of one member could otherwise never write
		l.recalled = append(l.recalled, &node{member: member, identity: l.identity})
	}
}

// noteReporter notes that a node has told of protocol 3, also for later processes.
func (l *Ledger) noteReporter(n *node) {
	if n.hasProtocol3.Swap(true) {
		return
	}
	var errs []error
	for _, path := range l.reporterFiles {
		file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o666)
		if err == nil {
			_, err = fmt.Fprintf(file, "\n%x %s\n", l.chainID, n.member) // the last line may be torn
			err = errors.Join(err, file.Sync(), file.Close())
		}
		errs = append(errs, err)
	}
	if !slices.Contains(errs, nil) && !l.expectsProtocol3 && slices.ContainsFunc(l.nodes, func(n *node) bool { return !n.isOwn() }) {
		l.unsavedWarning.Do(func() {
			slog.Warn("twinledger: " + errs[0].Error() + ". Make it writable, or set TWINLEDGER_EXPECT_PROTOCOL_3=1, " +
				"so that a lying node gets no private samples after a restart.")
		})
	}
}

// reporters returns the nodes that have ever said that protocol 3 is agreed.
func (l *Ledger) reporters() []*node {
	told := slices.DeleteFunc(slices.Clone(l.nodes), func(n *node) bool { return !n.hasProtocol3.Load() })
	return append(told, l.recalled...)
}
