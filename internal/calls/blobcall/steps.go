package blobcall

import (
	"cmp"
	"fmt"

	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// FillSteps downloads the results of steps that refer to blobs, and sets each step's Result. It
// downloads each blob once, even if the blob is a bundle of many results. If download returns no
// bytes for a blob, the steps of that blob are left unchanged.
func FillSteps(steps []*taskraftv1.Step, download func(ref string) ([]byte, error)) error {
	var refs []string
	byRef := make(map[string][]*taskraftv1.Step)
	for _, s := range steps {
		ref := cmp.Or(s.GetBundle(), s.GetResultBlob())
		if byRef[ref] == nil {
			refs = append(refs, ref)
		}
		byRef[ref] = append(byRef[ref], s)
	}
	return ForEachConcurrently(refs, func(ref string) error {
		data, err := download(ref)
		if err != nil || len(data) == 0 {
			return err
		}
		for _, s := range byRef[ref] {
			start := int(s.GetBundleOffset())
			end := start + blobref.Size(s.GetResultBlob())
			if end > len(data) {
				return fmt.Errorf("the result of step %q ends outside its bundle %s", s.GetName(), ref)
			}
			s.Result = data[start:end:end]
		}
		return nil
	})
}
