package segment

import (
	"os"
	"syscall"
)

// OpenForWriting opens or creates a segment. It does not follow a symbolic link, and does not block
// on a named pipe.
func OpenForWriting(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_CREATE|os.O_WRONLY|noFollow|syscall.O_NONBLOCK, 0o600)
}
