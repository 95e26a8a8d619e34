package main

import (
	"fmt"
	"maps"
	"strings"
	"testing"
)

func TestCompare(t *testing.T) {
	released := counts{allocations: 10, bytesAllocated: 1000, bytesWritten: 2000, instructions: 40000, cpuTime: 50}
	for _, c := range []struct {
		changed  counts
		row, err string
	}{
		{counts{allocations: 5}, "allocations 10.00 5.00 0.500", "<nil>"},
		{counts{bytesAllocated: 1049}, "bytes allocated 1000.00 1049.00 1.049", "<nil>"},
		{counts{bytesAllocated: 1050}, "bytes allocated 1000.00 1050.00 1.050", "ordinary: bytes allocated: 5.0 % more than the release"},
		{counts{instructions: 48000, allocations: 1}, "instructions 40000.00 48000.00 1.200", "ordinary: instructions: 20.0 % more than the release"},
		{counts{cpuTime: 60}, "CPU microseconds 50.00 60.00 1.200", "<nil>"},
		{counts{instructions: 0}, "instructions not counted", "<nil>"},
		{counts{bytesWritten: 0}, "bytes written not counted", "ordinary: bytes written: not counted"},
	} {
		current := maps.Clone(released)
		maps.Copy(current, c.changed)
		var table strings.Builder
		err := compare(&table, []result{{"bare", released, released}, {"ordinary", released, current}})
		if fmt.Sprint(err) != c.err {
			t.Errorf("%v: got the error %v, want %s", c.changed, err, c.err)
		}
		if !strings.Contains(strings.Join(strings.Fields(table.String()), " "), "ordinary: "+c.row) {
			t.Errorf("%v: want the row %q in\n%s", c.changed, c.row, &table)
		}
	}
}
