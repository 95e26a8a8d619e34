package blobcall

import (
	"cmp"
	"fmt"

	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// FillSteps sets the results of steps that have references. It downloads each blob once, also a bundle of many results.
// If download returns no bytes, the steps of that blob stay as they are.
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
