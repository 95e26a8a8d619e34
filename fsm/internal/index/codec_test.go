package index

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
)

// encodeForDecoding runs encode, and returns a Decoder that reads its output.
func encodeForDecoding(t *testing.T, encode func(*Encoder)) *Decoder {
	var b bytes.Buffer
	e := NewEncoder(&b)
	encode(e)
	if err := e.Flush(); err != nil {
		t.Fatal(err)
	}
	return NewDecoder(&b)
}

// TestFrozenCopiesIgnoreLaterChanges freezes containers repeatedly, and encodes each copy after
// further changes to the original.
func TestFrozenCopiesIgnoreLaterChanges(t *testing.T) {
	for _, ids := range []uint64{200, 20_000, 400_000} {
		rnd := rand.New(rand.NewPCG(ids, 1))
		var set IDSet
		var list Sorted
		var terms TermIndex
		of := func(id uint64) [][]byte { return [][]byte{strconv.AppendUint(nil, id%3, 10)} }
		for round := range 30 {
			frozenSet := set.Freeze()
			frozenList := list.Freeze()
			frozenTerms := terms.Freeze()
			wantSet := slices.Collect(set.From(0))
			wantList := list.keys()
			wantFound := findIDs(&terms, of(1)[0], of)
			for range rnd.IntN(2000) {
				id := 1 + rnd.Uint64N(ids)
				if first, ok := list.First(); ok && round%4 == 3 {
					id = first.ID
				}
				key := Key{Priority: int32(id % 2), At: int64(id / 7), ID: id}
				if set.Has(id) {
					set.Remove(id)
					list.Remove(key)
					terms.Remove(id)
				} else if round%4 != 3 {
					set.Add(id)
					list.Add(key)
					terms.Add(id, of(id)[0], of)
				}
			}
			d := encodeForDecoding(t, func(e *Encoder) {
				frozenSet.Encode(e)
				frozenList.Encode(e, nil, nil)
				frozenTerms.Encode(e)
			})
			gotSet := DecodeIDSet(d)
			gotList := DecodeSorted(d)
			gotTerms := DecodeTermIndex(d)
			if d.Err() != nil || !slices.Equal(slices.Collect(gotSet.From(0)), wantSet) || gotSet.Len() != len(wantSet) {
				t.Fatalf("%d ids, round %d: the set has changed: %v", ids, round, d.Err())
			}
			if !slices.Equal(gotList.keys(), wantList) || !slices.Equal(findIDs(&gotTerms, of(1)[0], of), wantFound) {
				t.Fatalf("%d ids, round %d: the list or the terms have changed", ids, round)
			}
			if round%5 == 4 {
				set = gotSet
				list = gotList
				terms = gotTerms
			}
		}
	}
}

func TestRemovedTermsAreNotStored(t *testing.T) {
	var x TermIndex
	x.Add(1, []byte("kept"), nil)
	x.Add(2, []byte("secret"), nil)
	x.Remove(2)
	var b bytes.Buffer
	e := NewEncoder(&b)
	x.Encode(e)
	if err := e.Flush(); err != nil || bytes.Contains(b.Bytes(), []byte("secret")) || !bytes.Contains(b.Bytes(), []byte("kept")) {
		t.Errorf("stored %q, %v", b.Bytes(), err)
	}
}

func TestDecodedHashTableKeepsSeed(t *testing.T) {
	x := HashTable{seed: hashSeed{1, 2}}
	var only, decoded Bitmap
	for id := uint64(1); id <= 5000; id++ {
		x.Add(x.HashKey(strconv.FormatUint(id, 10)), id)
		if id%2 == 0 {
			only.Add(id)
		}
	}
	later := uint64(5000)
	y := DecodeHashTable(encodeForDecoding(t, func(e *Encoder) {
		x.Encode(e, &only, func(read func()) {
			later++
			x.Add(x.HashKey("later"), later)
			read()
		})
	}), &decoded)
	for id := uint64(1); id <= later; id++ {
		found := slices.Contains(slices.Collect(y.Find(y.HashKey(strconv.FormatUint(id, 10)))), id)
		if found != only.Has(id) || decoded.Has(id) != found {
			t.Fatalf("id %d: found %v, marked %v", id, found, decoded.Has(id))
		}
	}
}

func TestSimilarKeysSpreadEvenly(t *testing.T) {
	var shards, tops [256]int
	for n := range 256_000 {
		h := seededHash(hashSeed{0x243f6a8885a308d3, 0x13198a2e03707344}, "order-with-a-long-prefix-"+strconv.Itoa(n))
		shards[h%256]++
		tops[h>>56]++
	}
	if low, high := slices.Min(append(shards[:], tops[:]...)), slices.Max(append(shards[:], tops[:]...)); low < 850 || high > 1150 {
		t.Errorf("between %d and %d keys in a place, want about 1000", low, high)
	}
}
