package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker"
)

const (
	queue          = "wordcount"
	mapKind        = "count-words"
	reduceKind     = "add-up"
	maxResultWords = 1000
)

// wordCount is a word and how often it occurs.
type wordCount struct {
	Word  string
	Count int
}

// runBatch submits the map tasks and the reduce task, and returns the result of the reduce task.
func runBatch(ctx context.Context, c *client.Client, files []string, parts int) ([]wordCount, error) {
	texts, err := splitFiles(files, parts)
	if err != nil {
		return nil, err
	}
	batch := client.Batch{Name: "wordcount"}
	reduce := client.Task{Queue: queue, Kind: reduceKind}
	for i, text := range texts {
		batch.Tasks = append(batch.Tasks, client.Task{Queue: queue, Kind: mapKind, Payload: text})
		reduce.AfterItems = append(reduce.AfterItems, uint32(i))
	}
	batch.Tasks = append(batch.Tasks, reduce)
	receipt, err := c.SubmitBatch(ctx, batch)
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(os.Stderr, "batch %d: %d tasks\n", receipt.ID, receipt.Total)
	if _, err := c.WaitBatch(ctx, receipt.ID); err != nil {
		return nil, err
	}
	last, err := c.Get(ctx, receipt.First+receipt.Total-1)
	if err != nil {
		return nil, err
	}
	if last.GetState() != taskraftv1.TaskState_SUCCEEDED {
		return nil, fmt.Errorf("task %d is %s: %s", last.GetId(), last.GetState(), last.GetError())
	}
	var words []wordCount
	if err := json.Unmarshal(last.GetResult(), &words); err != nil {
		return nil, fmt.Errorf("read the result: %w", err)
	}
	return words, nil
}

// splitFiles concatenates the files, and splits the text at line boundaries into the given number
// of parts.
func splitFiles(files []string, parts int) ([][]byte, error) {
	var all []byte
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		all = append(append(all, text...), '\n')
	}
	out := make([][]byte, parts)
	for i := range out {
		end := len(all) / (parts - i)
		if nl := bytes.IndexByte(all[end:], '\n'); nl >= 0 {
			end += nl + 1
		}
		out[i], all = all[:end], all[end:]
	}
	return out, nil
}

// countPart is the map step: it counts the words of its payload.
func countPart(slow time.Duration) worker.Handler {
	return func(ctx context.Context, t *worker.Task) (worker.Result, error) {
		select {
		case <-time.After(slow):
		case <-ctx.Done():
			return worker.Result{}, context.Cause(ctx)
		}
		data, err := json.Marshal(countWords(string(t.Payload)))
		return worker.Result{Data: data, ContentType: "application/json"}, err
	}
}

func countWords(text string) map[string]int {
	counts := make(map[string]int)
	isWordChar := func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }
	for w := range strings.FieldsFuncSeq(text, func(r rune) bool { return !isWordChar(r) }) {
		counts[strings.ToLower(w)]++
	}
	return counts
}

// addUp is the reduce step: it adds up the results of the tasks that it waited for.
func addUp(ctx context.Context, _ *worker.Task) (worker.Result, error) {
	total := make(map[string]int)
	for part, err := range worker.Inputs(ctx) {
		if err != nil {
			return worker.Result{}, err
		}
		var counts map[string]int
		if err := json.Unmarshal(part.Result.Data, &counts); err != nil {
			return worker.Result{}, worker.Permanent(fmt.Errorf("read the result of task %d: %w", part.ID, err))
		}
		for w, n := range counts {
			total[w] += n
		}
	}
	data, err := json.Marshal(sortByFrequency(total)[:min(maxResultWords, len(total))])
	return worker.Result{Data: data, ContentType: "application/json"}, err
}

// sortByFrequency returns the words, the most frequent first.
func sortByFrequency(counts map[string]int) []wordCount {
	words := make([]wordCount, 0, len(counts))
	for _, w := range slices.Sorted(maps.Keys(counts)) {
		words = append(words, wordCount{w, counts[w]})
	}
	slices.SortStableFunc(words, func(a, b wordCount) int { return cmp.Compare(b.Count, a.Count) })
	return words
}
