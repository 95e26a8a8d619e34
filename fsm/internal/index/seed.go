package index

import (
	"encoding/binary"
	"hash/maphash"
	"math/bits"
)

// hashSeed is the key of a hash function. Like the seed of a Go map it is random, so that a client
// cannot choose keys that collide. No result of the state machine depends on it. Unlike a
// maphash.Seed, it can be stored with its index. The zero value means processSeed.
type hashSeed [2]uint64

var processSeed = hashSeed{maphash.String(maphash.MakeSeed(), ""), maphash.String(maphash.MakeSeed(), "")}

func (s hashSeed) withDefault() hashSeed {
	if s == (hashSeed{}) {
		return processSeed
	}
	return s
}

// seededHash hashes a key with the multiply-and-fold step of wyhash. Both factors contain a part of
// the seed, so a client cannot choose an input that makes a factor zero.
func seededHash[T string | []byte](s hashSeed, key T) uint64 {
	s = s.withDefault()
	h := multiplyFold(s[0]^uint64(len(key)), s[1])
	for len(key) > 0 {
		var chunk [16]byte
		key = key[copy(chunk[:], key):]
		h = multiplyFold(h^s[0]^binary.LittleEndian.Uint64(chunk[:]), s[1]^binary.LittleEndian.Uint64(chunk[8:]))
	}
	return multiplyFold(h^s[1], 0x9e3779b97f4a7c15)
}

func multiplyFold(a, b uint64) uint64 {
	hi, lo := bits.Mul64(a, b)
	return hi ^ lo
}

func (s hashSeed) encode(e *Encoder) {
	for _, word := range s.withDefault() {
		e.uint64(word)
	}
}

func decodeSeed(d *Decoder) hashSeed { return hashSeed{d.uint64(), d.uint64()} }
