package packed

// Format tells a Store how to pack items of type T.
type Format[T any] interface {
	// MemorySize estimates the bytes that an item takes in memory as a Go value. It returns 0 for
	// an item that must not be packed.
	MemorySize(*T) int
	// IsLong reports whether an item is long: it has so many parts, which may change one by one,
	// that decoding it for each change would be too slow.
	IsLong(*T) bool
	// Class returns the class of the block into which an item is packed.
	Class(*T) Class
	// Payload returns the part of an item that Store.Head does not read.
	Payload(*T) []byte
	// ApplyMark updates an item that was just decoded from a block. Blocks are immutable, so
	// Store.Mark records a change to an item as a flag only. Each read of a flagged item calls
	// ApplyMark to make that change.
	ApplyMark(*T)
	// Outline returns an item's outline, or nil if it has none. An outline is a value that many
	// items have in common, such as the options of a task. It must be comparable with ==. The store
	// keeps it in memory, so that Store.Outline can return it without decoding the item.
	Outline(*T) any
	// IsSimple reports whether the store's user can cache the item's index entries with a snapshot,
	// and so load that snapshot without reading the item. Store.SimpleItems lists such items, and
	// LoadOptions.Cached skips them. ApplyMark must not change the result of IsSimple.
	IsSimple(*T) bool

	NewEncoder() Encoder[T]
	NewDecoder() Decoder[T]
}

// Encoder encodes the head of an item, which has all fields except the ID and the payload. It is
// used by one goroutine, and may have caches.
type Encoder[T any] interface {
	// AppendHead appends all fields of an item except its ID and its payload.
	AppendHead(*HeadWriter, *T)
}

// Decoder is the inverse of Encoder.
type Decoder[T any] interface {
	// Decode decodes an item from its payload and from head, which holds its other fields as an
	// Encoder has written them. It returns nil if head is malformed. The item may alias payload,
	// but not head.
	//
	// Unless buffer is NoBuffer, the item need only be valid until the next call with the same
	// buffer number, so its memory can be reused.
	Decode(id uint64, head, payload []byte, buffer int) *T
}

// NoBuffer is the buffer number that makes a Decoder allocate a new item.
const NoBuffer = -1

// Class groups items with similar lifetimes. A block holds items of one class, so that they tend to
// be removed together.
type Class uint8

const (
	Waiting    Class = iota // unfinished tasks, and all items that are not tasks
	Finished                // finished tasks
	NumClasses              // the number of Class values
)

// Part selects whether a read of a packed item includes the payload.
type Part bool

// A read returns an item either with or without its payload.
const (
	WithPayload    Part = true
	WithoutPayload Part = false // the payload is not read, and the item gets zeros of the same length instead
)
