package packed

// Format tells a Store how to pack items of type T.
type Format[T any] interface {
	// MemorySize estimates the bytes that an item takes as a record. It returns 0 for an item that
	// must not be packed.
	MemorySize(*T) int
	// IsLong reports whether an item is long: it has so many parts, which may change one by one,
	// that decoding it for each change would be too slow.
	IsLong(*T) bool
	// Class returns the class of the block into which an item is packed.
	Class(*T) Class
	// Payload returns the part of an item that Store.Head does not read.
	Payload(*T) []byte
	// ApplyMark applies the deferred change of Store.Mark to an item that was just decoded.
	ApplyMark(*T)
	// Outline returns a comparable summary that many items share, or nil. See Store.Outline.
	Outline(*T) any
	// IsSimple selects the items that Store.SimpleItems yields. ApplyMark must not change the
	// result.
	IsSimple(*T) bool

	NewEncoder() Encoder[T]
	NewDecoder() Decoder[T]
}

// Encoder writes the heads of items. It is used by one goroutine, and may have caches.
type Encoder[T any] interface {
	// AppendHead appends all fields of an item except its ID and its payload.
	AppendHead(*HeadWriter, *T)
}

// Decoder is the inverse of Encoder.
type Decoder[T any] interface {
	// Decode decodes an item, or returns nil if the head is malformed. The item may alias payload,
	// but not head. Unless buffer is NoBuffer, the item need only be valid until the next call with
	// the same buffer number, so its memory can be reused.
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
	NumClasses              // the number of classes
)

// Part selects whether a read of a packed item includes the payload.
type Part bool

// The parts that a read can return.
const (
	WithPayload    Part = true
	WithoutPayload Part = false // the payload is replaced by zeros of the same length
)
