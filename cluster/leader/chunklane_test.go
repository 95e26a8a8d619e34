package leader

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func chunkCommand(size int) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_WriteBlob{WriteBlob: &fsmpb.WriteBlob{Upload: 1, Data: make([]byte, size)}}}
}

// In each case, the commands arrive while the first one is in flight. C is a full chunk, c a short
// chunk, s a submit, and S a large submit. Spaces separate the expected entries.
func TestChunksAlternateWithOtherWork(t *testing.T) {
	for arrivals, want := range map[string]string{
		"CCCC":   "C C C C",
		"CCCss":  "C ss C C",
		"sCCs":   "s Cs C",
		"CcccCc": "C ccc C c",
		"CCCSSS": "C S C S C S",
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, nil)
			defer r.close()
			var cmds []*fsmpb.Command
			letters := map[int]rune{}
			for _, letter := range arrivals {
				c := map[rune]*fsmpb.Command{'C': chunkCommand(fsm.BlobChunk), 'c': chunkCommand(2000), 's': submitTo("q", 1), 'S': submitTo("q", 1)}[letter]
				if letter == 'S' {
					c.GetSubmit().Tasks[0].Payload = make([]byte, 1<<20)
				}
				cmds, letters[fsm.EncodedSize(c)] = append(cmds, c), letter
			}
			r.raft.pause()
			_, n := r.raft.entriesSince(0)
			wait := r.proposeAsync(t.Context(), cmds...)
			r.raft.resume()
			err := errors.Join(wait()...)
			var got strings.Builder
			entries, _ := r.raft.entriesSince(n)
			for _, e := range entries {
				for _, c := range e.Commands {
					got.WriteRune(letters[fsm.EncodedSize(c)])
				}
				got.WriteByte(' ')
			}
			if err != nil || got.String() != want+" " || (r.raft.peakInFlight > 1 && !strings.Contains(arrivals, "S")) {
				t.Errorf("%s: entries %q, %d in flight, %v; want %q", arrivals, &got, r.raft.peakInFlight, err, want)
			}
		})
	}
}

func TestWithdrawnChunksDoNotDelayOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		filled := r.fillPipeline()
		_, n := r.raft.entriesSince(0)
		ctx, cancel := context.WithCancel(t.Context())
		withdrawn := r.proposeAsync(ctx, chunkCommand(fsm.BlobChunk), chunkCommand(fsm.BlobChunk))
		wait := r.proposeAsync(t.Context(), chunkCommand(fsm.BlobChunk))
		cancel()
		withdrawn()
		r.raft.resume()
		if err := errors.Join(slices.Concat(filled(), wait())...); err != nil || r.raft.entryCount() != n+1 {
			t.Errorf("%d entries, %v; want 1", r.raft.entryCount()-n, err)
		}
	})
}

func TestQueuedChunksFailWhenLeadershipIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		filled := r.fillPipeline()
		wait := r.proposeAsync(t.Context(), chunkCommand(1))
		r.e.End(Leader{})
		if _, ok := errors.AsType[*NotLeaderError](wait()[0]); !ok {
			t.Errorf("got %v, want NotLeaderError", wait())
		}
		r.raft.resume()
		filled()
	})
}
