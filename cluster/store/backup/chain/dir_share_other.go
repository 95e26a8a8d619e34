//go:build !unix

package chain

import "io/fs"

// sharePermissions does nothing on systems where files inherit the permissions of their directory.
func sharePermissions(string, fs.FileMode, fs.FileInfo) {}
