//go:build !unix

package chain

import "io/fs"

// sharePermissions has nothing to do where files inherit the permissions of their directory.
func sharePermissions(string, fs.FileMode, fs.FileInfo) {}
