package index

import (
	"encoding/binary"
	"hash/maphash"
	"math/bits"
)

// seed is the key of a hash function. It is random, like the seed of a Go map and for its reason: nobody can choose keys
// that collide. No result depends on it. Unlike a maphash.Seed, it can be stored with its index. The zero value stands
// for processSeed.
type seed [2]uint64

var processSeed = seed{maphash.String(maphash.MakeSeed(), ""), maphash.String(maphash.MakeSeed(), "")}

func (s seed) effective() seed {
	if s == (seed{}) {
		return processSeed
	}
	return s
}

// hashOf multiplies and folds like wyhash. Both factors contain a part of the seed, so no input makes one of them zero.
func hashOf[T string | []byte](s seed, key T) uint64 {
	s = s.effective()
	h := fold(s[0]^uint64(len(key)), s[1])
	for len(key) > 0 {
		var part [16]byte
		key = key[copy(part[:], key):]
		h = fold(h^s[0]^binary.LittleEndian.Uint64(part[:]), s[1]^binary.LittleEndian.Uint64(part[8:]))
	}
	return fold(h^s[1], 0x9e3779b97f4a7c15)
}

func fold(a, b uint64) uint64 {
	hi, lo := bits.Mul64(a, b)
	return hi ^ lo
}

func (s seed) encode(e *Encoder) {
	for _, word := range s.effective() {
		e.uint64(word)
	}
}

func decodeSeed(d *Decoder) seed { return seed{d.uint64(), d.uint64()} }
