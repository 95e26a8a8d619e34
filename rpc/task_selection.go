package rpc

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sort"
	"strings"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// selectionTerm is the filter term with which a preview fixes its tasks. Its value encodes an idSelection:
// alternating lengths of gaps and ranges, as unsigned varints in URL-safe base64.
const selectionTerm = "selection="

// The limits of a selection with several ranges, which travels through the log. The state machine expands
// it while it holds its lock.
const (
	maxSelectionRanges = 100_000
	maxSelectionIDs    = 2_000_000
)

// idRange is an inclusive range of task ids.
type idRange struct{ first, last uint64 }

// idSelection is a set of task ids, as ascending ranges with gaps between them. nil selects every task.
type idSelection []idRange

// newSelection returns the selection of ids, which must be ascending and not empty. If that would exceed
// the limits, it returns the range from the first id to the last.
func newSelection(ids []uint64) idSelection {
	var s idSelection
	for _, id := range ids {
		if n := len(s); n > 0 && s[n-1].last+1 == id {
			s[n-1].last = id
		} else {
			s = append(s, idRange{id, id})
		}
	}
	if len(s) > maxSelectionRanges || len(ids) > maxSelectionIDs {
		return idSelection{{ids[0], ids[len(ids)-1]}}
	}
	return s
}

// runs returns the selection in the form of fsmpb.TaskFilter.Runs.
func (s idSelection) runs() (runs []uint64) {
	next := uint64(0)
	for _, r := range s {
		runs = append(runs, r.first-next, r.last-r.first+1)
		next = r.last + 1
	}
	return runs
}

// term returns the selection as a term of a filter.
func (s idSelection) term() string {
	var data []byte
	for _, n := range s.runs() {
		data = binary.AppendUvarint(data, n)
	}
	return selectionTerm + base64.RawURLEncoding.EncodeToString(data)
}

var errBadSelection = errors.New("selection: want the value from a preview's filter, unchanged")

// parseSelection parses the value of a selection term.
func parseSelection(value string) (s idSelection, _ error) {
	data, err := base64.RawURLEncoding.DecodeString(value)
	if err != nil {
		return nil, errBadSelection
	}
	// nextLength returns 0 for an invalid length.
	nextLength := func(limit uint64) uint64 {
		n, size := binary.Uvarint(data)
		if size <= 0 || n > limit {
			return 0
		}
		data = data[size:]
		return n
	}
	var next, total uint64
	for len(data) > 0 {
		gap := nextLength(math.MaxUint64 - next)
		length := nextLength(math.MaxUint64 - next - gap)
		total += length
		if gap == 0 || length == 0 || len(s) == maxSelectionRanges || (len(s) > 0 && total > maxSelectionIDs) {
			return nil, errBadSelection
		}
		s = append(s, idRange{next + gap, next + gap + length - 1})
		next += gap + length
	}
	return s, nil
}

// selectionLength returns the length of the selection term at the end of a filter, or 0. That term does
// not count towards maxFilterBytes, because parseSelection limits it.
func selectionLength(filter string) int {
	last := filter[strings.LastIndexByte(filter, ' ')+1:]
	if !strings.HasPrefix(last, selectionTerm) || strings.ContainsAny(last, filterSpaces+`"'`) {
		return 0
	}
	return len(last)
}

// has reports whether the selection includes a task.
func (s idSelection) has(id uint64) bool {
	i := sort.Search(len(s), func(i int) bool { return s[i].last >= id })
	return s == nil || (i < len(s) && s[i].first <= id)
}

// restrict narrows f to the selection.
func (s idSelection) restrict(f *fsmpb.TaskFilter) {
	if s == nil {
		return
	}
	f.First = max(f.First, s[0].first)
	if last := s[len(s)-1].last; f.Last == 0 || last < f.Last {
		f.Last = last
	}
	if len(s) > 1 {
		f.Runs = s.runs()
	}
}

// boundTo returns the text of a filter that matches only the tasks of s among those that f matches. It
// drops the terms on times, which may be relative, and which the ids imply.
func (f *taskFilter) boundTo(s idSelection) string {
	var terms []string
	for _, t := range f.termTexts {
		if !slices.Contains([]string{"time>=", "time<", selectionTerm}, t.name) {
			terms = append(terms, t.text)
		}
	}
	return strings.Join(append(terms, s.term()), " ")
}
