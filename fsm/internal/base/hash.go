package base

import (
	"encoding/binary"
	"math/bits"
)

// Hash is a running 64-bit hash. Its values are stored and compared between masters, so the results
// of its methods must never change. It detects faults, but does not protect against forgery.
type Hash uint64

// Word adds w to the hash.
func (h Hash) Word(w uint64) Hash { return h.Pair(0, w) }

// Pair adds two words to the hash, with the multiply-and-fold step of wyhash.
func (h Hash) Pair(a, b uint64) Hash {
	hi, lo := bits.Mul64(uint64(h)^a^0xa0761d6478bd642f, b^0xe7037ed1a0b428db)
	return Hash(hi ^ lo)
}

// Bytes adds a byte string and its length to the hash.
func (h Hash) Bytes(b []byte) Hash {
	h = h.Word(uint64(len(b)))
	for ; len(b) >= 16; b = b[16:] {
		h = h.Pair(binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:]))
	}
	if len(b) == 0 {
		return h
	}
	var last [16]byte
	copy(last[:], b)
	return h.Pair(binary.LittleEndian.Uint64(last[:]), binary.LittleEndian.Uint64(last[8:]))
}

// Text adds a short string to the hash (FNV-1a).
func (h Hash) Text(s string) Hash {
	sum := uint64(14695981039346656037)
	for i := range len(s) {
		sum = (sum ^ uint64(s[i])) * 1099511628211
	}
	return h.Word(sum)
}

// List adds a list of short strings and its length to the hash.
func (h Hash) List(texts []string) Hash {
	for _, s := range texts {
		h = h.Text(s)
	}
	return h.Word(uint64(len(texts)))
}

// Bit returns 1 for true and 0 for false.
func Bit(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}
