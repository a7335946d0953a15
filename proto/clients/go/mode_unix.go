//go:build unix

package twinledger

import (
	"os"
	"slices"
	"syscall"
)

// isExposed reports whether other users can read a file. It allows one that is read-only and shared
// only with a group of this process, which is how Kubernetes mounts a Secret.
func isExposed(info os.FileInfo) bool {
	mode, owner := info.Mode().Perm(), info.Sys().(*syscall.Stat_t)
	groups, _ := os.Getgroups()
	isReadOnly := mode&0o200 == 0 || int(owner.Uid) != os.Geteuid()
	isMounted := mode&0o037 == 0 && isReadOnly && slices.Contains(append(groups, os.Getegid()), int(owner.Gid))
	return mode&0o077 != 0 && !isMounted
}
