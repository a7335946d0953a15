//go:build !unix

package twinledger

import "os"

// isExposed cannot tell on Windows, where a file's mode does not say who may read it.
func isExposed(os.FileInfo) bool { return false }
