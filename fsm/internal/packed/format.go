package packed

// Format tells a Store how to pack items of type T.
type Format[T any] interface {
	// MemorySize estimates the memory that an item takes as a record. 0 means that it must not be packed.
	MemorySize(*T) int
	// IsLong reports whether an item has so many parts that it must not be decoded for each of them.
	IsLong(*T) bool
	// Class returns the class of the block into which an item is packed.
	Class(*T) Class
	// Payload returns the part of an item that Store.Head does not read.
	Payload(*T) []byte
	// ApplyMark makes the change that Store.Mark stands for to an item that was just decoded.
	ApplyMark(*T)
	// Outline returns a comparable summary that many items share, or nil. See Store.Outline.
	Outline(*T) any
	// IsSimple selects the items that Store.SimpleItems yields. A mark must not change the result.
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
	// Decode returns nil if the head is malformed. The item may refer to payload, but not to head. Unless buffer is
	// NoBuffer, the item need only be valid until the next call with the same buffer number, so its memory can be reused.
	Decode(id uint64, head, payload []byte, buffer int) *T
}

// NoBuffer asks a Decoder for an item in new memory.
const NoBuffer = -1

// Class groups items with similar lifetimes. A block holds items of one class, so that they tend to leave it together.
type Class uint8

const (
	Waiting    Class = iota // unfinished tasks, and all items that are not tasks
	Finished                // finished tasks
	NumClasses              // the number of classes
)

// Part says whether the payload of a packed item is read.
type Part bool

// The parts that a read can return.
const (
	WithPayload    Part = true
	WithoutPayload Part = false // zeros of the same length stand for it
)
