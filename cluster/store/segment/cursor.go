package segment

import "encoding/binary"

// Cursor decodes varints and byte strings from Rest. Reading past the end returns zero values, and
// sets Err to ErrDamaged.
type Cursor struct {
	Rest []byte
	Err  error
}

// Number reads an unsigned varint.
func (c *Cursor) Number() uint64 {
	v, n := binary.Uvarint(c.Rest)
	if n <= 0 {
		*c = Cursor{Err: ErrDamaged}
		return 0
	}
	c.Rest = c.Rest[n:]
	return v
}

// Count reads the number of items that follow. It fails unless at least one byte remains for each.
func (c *Cursor) Count() int {
	if n := c.Number(); n <= uint64(len(c.Rest)) {
		return int(n)
	}
	*c = Cursor{Err: ErrDamaged}
	return 0
}

// Bytes reads a length-prefixed byte string, without copying it.
func (c *Cursor) Bytes() (b []byte) {
	n := c.Count()
	b, c.Rest = c.Rest[:n:n], c.Rest[n:]
	return b
}
