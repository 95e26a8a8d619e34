package datadir

import (
	"errors"
	"iter"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// PunchHoles durably deallocates ranges of the file, each given as an offset and a size, so that
// they read as zeros. It fails if the file has more than maxLinks hard links, because another link
// may belong to a copy that needs those bytes.
func (s *Spool) PunchHoles(maxLinks int, holes iter.Seq2[int64, int64]) (err error) {
	f, err := os.OpenFile(s.Name(), os.O_RDWR, 0) // a shared spool is open read-only
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	own, err := s.Stat()
	if err != nil {
		return err
	}
	if info, err := f.Stat(); err != nil || !os.SameFile(own, info) || int(info.Sys().(*syscall.Stat_t).Nlink) > maxLinks {
		return errors.Join(err, errors.New("the file has other hard links, or was replaced"))
	}
	for offset, size := range holes {
		if err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, size); err != nil {
			return os.NewSyscallError("fallocate", err)
		}
	}
	return f.Sync()
}
