package logstore

import "sort"

// logSpan tracks the range of entries in the log, and their cumulative sizes. The zero value is an
// empty log.
type logSpan struct {
	first            uint64 // index of the first entry; 0 if the log is empty
	bytesBeforeFirst int64  // the cumulative size before the first entry
	// ends holds the cumulative size through each entry.
	ends []int64
}

func (s *logSpan) empty() bool { return len(s.ends) == 0 }

func (s *logSpan) last() uint64 {
	if s.empty() {
		return 0
	}
	return s.first + uint64(len(s.ends)) - 1
}

func (s *logSpan) has(index uint64) bool {
	return !s.empty() && index >= s.first && index <= s.last()
}

// bytesThrough returns the cumulative size up to and including an entry. index may also precede the
// first entry.
func (s *logSpan) bytesThrough(index uint64) int64 {
	if s.empty() || index < s.first {
		return s.bytesBeforeFirst
	}
	return s.ends[min(index, s.last())-s.first]
}

// add appends an entry, whose index must follow the last unless the log is empty.
func (s *logSpan) add(index uint64, size int64) {
	if s.empty() {
		*s = logSpan{first: index, ends: s.ends[:0]}
	}
	s.ends = append(s.ends, s.bytesThrough(s.last())+size)
}

// overwrite appends an entry, after removing any entries from its index onward. If the entry would
// leave a gap, it removes all others.
func (s *logSpan) overwrite(index uint64, size int64) {
	switch {
	case index <= s.last():
		s.dropFrom(index)
	case index > s.last()+1:
		*s = logSpan{}
	}
	s.add(index, size)
}

// trimTo removes the entries outside [first, last]. If first is 0, it removes all entries.
func (s *logSpan) trimTo(first, last uint64) {
	if first == 0 {
		*s = logSpan{}
		return
	}
	s.dropFrom(last + 1)
	s.dropThrough(first - 1)
}

// dropThrough removes the entries up to and including index.
func (s *logSpan) dropThrough(index uint64) {
	if s.empty() || index < s.first {
		return
	}
	if index >= s.last() {
		*s = logSpan{}
		return
	}
	s.bytesBeforeFirst = s.bytesThrough(index)
	s.ends = s.ends[index-s.first+1:]
	s.first = index + 1
}

// dropFrom removes the entries from index onward.
func (s *logSpan) dropFrom(index uint64) {
	switch {
	case s.empty() || index > s.last():
	case index <= s.first:
		*s = logSpan{}
	default:
		s.ends = s.ends[:index-s.first]
	}
}

// bytesAfter returns the total size of the entries after index.
func (s *logSpan) bytesAfter(index uint64) int64 {
	return s.bytesThrough(s.last()) - s.bytesThrough(index)
}

// tailStart returns the smallest index from which the remaining entries total at most n bytes. It
// returns the index after the last entry if that entry alone is larger.
func (s *logSpan) tailStart(n int64) uint64 {
	if s.empty() {
		return 0
	}
	limit := s.bytesThrough(s.last()) - n
	if s.bytesBeforeFirst >= limit {
		return s.first
	}
	i := sort.Search(len(s.ends), func(i int) bool { return s.ends[i] >= limit })
	return s.first + uint64(i) + 1
}
