package tuning

import (
	"bufio"
	"os"
	"strconv"
	"strings"
	"testing"
)

// According to /proc/self/smaps, the reserved block is eligible for huge pages, and is not
// resident.
func TestReserveHugePages(t *testing.T) {
	if _, err := os.Stat("/sys/kernel/mm/transparent_hugepage"); err != nil {
		t.Skip("a kernel without transparent huge pages")
	}
	if ranInChild(t) { // a heap with enough freed memory would reuse pages that are already resident
		return
	}
	_, before := hugePageRegions(t)
	reserveHugePages()
	size, after := hugePageRegions(t)
	if size < hugePageStepBytes {
		t.Errorf("huge pages may be made of %d MiB, want %d", size>>20, hugePageStepBytes>>20)
	}
	if more := after - before; more > hugePageStepBytes/4 {
		t.Errorf("%d MiB more are in use", more>>20)
	}
}

// hugePageRegions returns the total size of the process's memory that is advised to use huge pages,
// and how much of it is resident, in bytes.
func hugePageRegions(t *testing.T) (size, resident int64) {
	t.Helper()
	f, err := os.Open("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var regionSize, regionResident int64
	for lines := bufio.NewScanner(f); lines.Scan(); {
		name, rest, _ := strings.Cut(lines.Text(), ":")
		words := strings.Fields(rest)
		switch name {
		case "Size", "Rss":
			kib, err := strconv.ParseInt(words[0], 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			if name == "Size" {
				regionSize = kib << 10
			} else {
				regionResident = kib << 10
			}
		case "VmFlags":
			for _, flag := range words {
				if flag == "hg" {
					size, resident = size+regionSize, resident+regionResident
				}
			}
		}
	}
	return size, resident
}
