package dashboard

import (
	"context"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const maxPipelineTasks = 40

// The dimensions of a pipeline's drawing, in pixels. The template repeats the size of a box.
const (
	boxWidth, boxHeight = 180, 46
	columnGap, rowGap   = 48, 14
)

// pipelineGraph is the drawing of the dependency graph around a task, from left to right.
type pipelineGraph struct {
	Width, Height int
	Boxes         []pipelineBox
	Edges         []string // SVG paths
	Cut           bool     // the graph has more tasks than are drawn
}

// pipelineBox is one task of a pipelineGraph.
type pipelineBox struct {
	taskNode
	X, Y int
	Self bool
}

// Label returns the task's name, truncated to the width of the box.
func (b pipelineBox) Label() string {
	const maxRunes = 22
	if utf8.RuneCountInString(b.Name) > maxRunes {
		return string([]rune(b.Name)[:maxRunes-1]) + "…"
	}
	return b.Name
}

// loadPipeline returns the dependency graph around a task, or nil if the task is connected to fewer
// than two others.
func (h *Handler) loadPipeline(ctx context.Context, t *taskraftv1.Task, r *taskRelations) (p *pipelineGraph) {
	if len(t.GetSpec().GetAfter()) == 0 && !slices.ContainsFunc(r.After, func(g relationGroup) bool { return g.Title == "Dependents" }) {
		return nil
	}
	h.readState(ctx, func(m stateview.View) {
		ids, parents, cut := findConnectedTasks(m, t.GetId())
		if len(ids) < 3 {
			return
		}
		b := relationBuilder{m: m}
		p = layOutPipeline(ids, parents, b.newNode)
		p.Cut, p.Boxes[slices.Index(ids, t.GetId())].Self = cut, true
	})
	return p
}

// findConnectedTasks searches the dependency graph breadth first from a task. It returns the sorted
// ids of the nearest tasks, and the dependencies of each. Only waiting dependents are indexed, so
// it scans nearby ids for the other dependents.
func findConnectedTasks(m stateview.View, id uint64) (ids []uint64, parents map[uint64][]uint64, truncated bool) {
	children := make(map[uint64][]uint64)
	parentsOf := func(t *fsm.Task) (out []uint64) {
		if t != nil && t.Extras != nil {
			for _, p := range t.Extras.After {
				out = append(out, p.Task)
			}
		}
		return out
	}
	for t := range takeFirst(m.Sample().TasksBefore(id+nearbyIDRange/2), nearbyIDRange) {
		for _, parent := range parentsOf(t) {
			children[parent] = append(children[parent], t.ID)
		}
	}
	ids, parents = []uint64{id}, make(map[uint64][]uint64)
	for i := 0; i < len(ids); i++ {
		t, _ := m.Task(ids[i])
		parents[ids[i]] = parentsOf(t)
		next := slices.Concat(parents[ids[i]], children[ids[i]])
		for child := range takeFirst(m.AwaitedBy(ids[i]), maxPipelineTasks) {
			next = append(next, child.ID)
		}
		for _, other := range next {
			if slices.Contains(ids, other) {
				continue
			}
			if len(ids) == maxPipelineTasks {
				truncated = true
				break
			}
			ids = append(ids, other)
		}
	}
	slices.Sort(ids)
	return ids, parents, truncated
}

// layOutPipeline puts each task in the column after its last dependency, and centres the columns
// vertically.
func layOutPipeline(ids []uint64, parents map[uint64][]uint64, describe func(uint64) taskNode) *pipelineGraph {
	columns := make([]int, len(ids))
	var edges [][2]int
	for to, id := range ids {
		for _, parent := range parents[id] {
			if from, shown := slices.BinarySearch(ids, parent); shown {
				edges = append(edges, [2]int{from, to})
			}
		}
	}
	// Move each task to the right of its dependencies. One pass per task is enough, because no
	// dependency chain is longer than that.
	for range ids {
		for _, e := range edges {
			columns[e[1]] = max(columns[e[1]], columns[e[0]]+1)
		}
	}
	heights := make([]int, slices.Max(columns)+1)
	rows := make([]int, len(ids))
	for i, column := range columns {
		rows[i] = heights[column]
		heights[column]++
	}
	const margin, across, down = 2, boxWidth + columnGap, boxHeight + rowGap
	tallest := slices.Max(heights)
	p := &pipelineGraph{Width: len(heights)*across - columnGap + 2*margin, Height: tallest*down - rowGap + 2*margin}
	for i, id := range ids {
		p.Boxes = append(p.Boxes, pipelineBox{taskNode: describe(id), X: margin + columns[i]*across, Y: margin + rows[i]*down + (tallest-heights[columns[i]])*down/2})
	}
	for _, e := range edges {
		from, to := p.Boxes[e[0]], p.Boxes[e[1]]
		x := from.X + boxWidth
		y := from.Y + boxHeight/2
		endY := to.Y + boxHeight/2
		p.Edges = append(p.Edges, fmt.Sprintf("M%d %dC%d %d %d %d %d %dm-6 -4l6 4l-6 4", x, y, x+columnGap/2, y, to.X-columnGap/2, endY, to.X, endY))
	}
	return p
}
