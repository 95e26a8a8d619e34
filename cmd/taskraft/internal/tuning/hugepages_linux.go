package tuning

import (
	"strings"
	"unsafe"
	"weak"

	"golang.org/x/sys/unix"
)

// supportsHugePages reports whether reserveHugePages has an effect on this platform.
const supportsHugePages = true

// reserveHugePages gives the heap hugePageStepBytes of address space that the kernel may back with
// 2 MiB pages. The runtime does not request such pages, so a heap has none where the kernel
// provides them only on request (transparent_hugepage=madvise, the default on most servers). A heap
// that grows by 30 MB/s then causes 8,000 page faults a second, at about 12 µs each on a virtual
// machine.
//
// The function allocates a block, calls madvise on it, and drops it. Once the block has been
// collected, the runtime keeps its addresses and uses them for later allocations. The block is left
// untouched, so it uses no physical memory until then. It is allocated through a strings.Builder,
// because make would zero the whole block if any of its addresses had been used before. The
// returned weak pointer becomes nil once the block has been collected.
func reserveHugePages() weak.Pointer[byte] {
	var b strings.Builder
	b.Grow(hugePageStepBytes)
	b.WriteByte(0)
	block := unsafe.Slice(unsafe.StringData(b.String()), hugePageStepBytes)
	_ = unix.Madvise(block, unix.MADV_HUGEPAGE) // a kernel without huge pages keeps using small pages
	return weak.Make(&block[0])
}
