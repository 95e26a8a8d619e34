package index

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
)

// collidingTerms returns three terms with the same fingerprint.
func collidingTerms() [][]byte {
	seen := map[posting][][]byte{}
	for n := 0; ; n++ {
		term := []byte(strconv.Itoa(n))
		f := hashSeed{}.fingerprint(term)
		seen[f] = append(seen[f], term)
		if len(seen[f]) == 3 {
			return seen[f]
		}
	}
}

func findIDs(x *TermIndex, term []byte, of TermsFunc) []uint64 {
	var found IDSet
	for _, base := range x.CandidateBlocks(term, 0, 1<<40) {
		found.Append(base, new(x.Block(term, base, of)))
	}
	return slices.Collect(found.From(0))
}

// TestTermSearchIsExact compares the index with a full scan. Some fingerprints collide, even among
// the terms of one id.
func TestTermSearchIsExact(t *testing.T) {
	terms := append(collidingTerms(), []byte("a"), []byte("b"))
	for seed := range uint64(6) {
		var x TermIndex
		rnd := rand.New(rand.NewPCG(seed, 1))
		has := map[uint64][][]byte{}
		ids := []uint64{}
		of := func(id uint64) [][]byte { return has[id] }
		draw := func() [][]byte {
			return slices.DeleteFunc(slices.Clone(terms), func([]byte) bool { return rnd.IntN(3) > 0 })
		}
		for step := 0; step < 1500 || len(ids) > 0; step++ {
			switch at, what := rnd.IntN(len(ids)+1), rnd.IntN(6); {
			case step < 1500 && (what < 3 || at == len(ids)):
				id := uint64(step+1) * 16
				if seed%2 == 1 && rnd.IntN(20) == 0 {
					id = uint64(1500-step)*16 + 1
				}
				has[id], ids = draw(), append(ids, id)
				for _, term := range has[id] {
					x.Add(id, term, of)
				}
			case at == len(ids):
			case what == 3:
				before := has[ids[at]]
				has[ids[at]] = draw()
				x.Update(ids[at], before, of)
			default:
				x.Remove(ids[at])
				delete(has, ids[at])
				ids = slices.Delete(ids, at, at+1)
			}
			term := terms[step%len(terms)]
			want := slices.DeleteFunc(slices.Sorted(slices.Values(ids)), func(id uint64) bool {
				return !slices.ContainsFunc(has[id], func(own []byte) bool { return bytes.Equal(own, term) })
			})
			if got := findIDs(&x, term, of); !slices.Equal(got, want) {
				t.Fatalf("seed %d, step %d: %q is found for %v, want %v", seed, step, term, got, want)
			}
		}
		if x.Len()+len(x.blocks) > 0 {
			t.Errorf("seed %d: %d ids and %d blocks are left", seed, x.Len(), len(x.blocks))
		}
	}
}

// TestTermIndexBoundsReadsAndMemory checks that a search reads the terms of one id in each block,
// and that the remaining ids do not pin the memory of removed ids.
func TestTermIndexBoundsReadsAndMemory(t *testing.T) {
	var x TermIndex
	reads, term := 0, []byte("tenant")
	of := func(uint64) [][]byte { reads++; return [][]byte{term} }
	for id := range uint64(3*BlockIDs + 1) {
		x.Add(id, term, of)
	}
	if n := len(findIDs(&x, term, of)); n != 3*BlockIDs+1 || reads != 3 {
		t.Errorf("found %d ids with %d reads", n, reads)
	}
	for id := range uint64(2*BlockIDs - 1) {
		x.Remove(id)
	}
	if len(x.blocks) != 2 || cap(x.blocks[0].postings) > 4 || reads != 3 {
		t.Errorf("%d blocks, the first with room for %d postings, after %d reads", len(x.blocks), cap(x.blocks[0].postings), reads)
	}
	for range 1000 {
		before := of(0)
		term = strconv.AppendInt(nil, int64(reads), 10)
		x.Update(3*BlockIDs, before, of)
	}
	if len(x.unsealedBlock.termBytes) > 20 {
		t.Errorf("one term takes %d bytes", len(x.unsealedBlock.termBytes))
	}
}
