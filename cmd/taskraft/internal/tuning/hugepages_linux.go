package tuning

import (
	"strings"
	"unsafe"
	"weak"

	"golang.org/x/sys/unix"
)

// supportsHugePages reports that reserveHugePages does something here.
const supportsHugePages = true

// reserveHugePages gets the heap hugePageStepBytes bytes of address space of which the kernel may
// make pages of 2 MiB. The runtime asks for no such pages, and where the kernel
// gives them only on request (transparent_hugepage is madvise, the default
// of most servers) a heap has none: one that grows by 30 MB/s then faults 8,000
// times a second, at some 12 µs each on a virtual machine.
//
// It allocates a block, advises the kernel about it and drops it. When it was
// collected the runtime keeps the addresses, and what it allocates next lies there.
// Nothing of the block is touched, so it is no memory in use until then. It is a
// strings.Builder's because make would write zeros all over it if a part of its
// addresses had been used before. The pointer is nil when it was collected.
func reserveHugePages() weak.Pointer[byte] {
	var b strings.Builder
	b.Grow(hugePageStepBytes)
	b.WriteByte(0)
	block := unsafe.Slice(unsafe.StringData(b.String()), hugePageStepBytes)
	_ = unix.Madvise(block, unix.MADV_HUGEPAGE) // a kernel without them keeps to small ones
	return weak.Make(&block[0])
}
