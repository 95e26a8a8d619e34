package chain

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"time"
)

// The kinds of files.
const (
	Full = "full"
	Log  = "log"
	// History is the kind of the files that hold the archive, stored output and events. They are in
	// a separate directory. Package mirror uses their File fields differently: Timeline names a
	// stream, for example, and Mark counts deletions.
	History = "history"
)

const (
	plaintextKeyID = "plain"
	timeLayout     = "20060102T150405.000000000Z"
)

// File describes a full backup or a log file.
type File struct {
	Cluster, Timeline, Kind string
	First, Last             uint64    // the range of entries; First is 0 in a full backup
	Time                    time.Time // the cluster's time at the end of the file
	Mark                    uint32    // fingerprint of entry Last
	Sum                     string    // first half of the SHA-256 of the stored bytes, in hex
	Key                     string    // id of the encryption key, or "plain"
	Size                    int64     // size of the stored bytes
}

// Name returns the file's name in the store.
func (f File) Name() string {
	return fmt.Sprintf("%s/%s-%016d-%016d-%s-%08x-%s-%s.%s",
		f.Cluster, f.Timeline, f.First, f.Last, f.Time.UTC().Format(timeLayout), f.Mark, f.Sum, f.Key, f.Kind)
}

// associatedData returns the AEAD associated data, which binds an encrypted file to its position in
// a timeline.
func (f File) associatedData() []byte {
	f.Sum = "" // known only after encryption
	return []byte(f.Name())
}

var namePattern = regexp.MustCompile(`^(\w+)/(\w+)-(\d+)-(\d+)-([\dT.]+Z)-(\w{8})-(\w{32})-(\w+)\.(full|log|history)$`)

// parseName is the inverse of Name. It returns false for a name that is not a backup file's.
func parseName(name string) (File, bool) {
	m := namePattern.FindStringSubmatch(name)
	if m == nil {
		return File{}, false
	}
	first, errFirst := strconv.ParseUint(m[3], 10, 64)
	last, errLast := strconv.ParseUint(m[4], 10, 64)
	at, errTime := time.Parse(timeLayout, m[5])
	mark, errMark := strconv.ParseUint(m[6], 16, 32)
	f := File{Cluster: m[1], Timeline: m[2], First: first, Last: last, Time: at, Mark: uint32(mark), Sum: m[7], Key: m[8], Kind: m[9]}
	return f, errors.Join(errFirst, errLast, errTime, errMark) == nil && f.Name() == name
}

func laterTime(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
