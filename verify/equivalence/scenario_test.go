package equivalence

import (
	"fmt"
	"math/rand/v2"
)

// action is one statement of a handler.
type action struct {
	verb     verb
	name     string
	children []*program // of a call
	other    *program   // whom a notify signals
}

type verb int

const (
	step    verb = iota // has an effect, and records its result
	call                // runs child tasks, and reads their results
	sleep               // for a few seconds
	approve             // waits for the operator, who first deletes the finished children
	listen              // waits for the notify of another task
	notify              // is a step that signals another task
	fail                // ends the attempt, once
	die                 // makes the task DEAD until the operator retries it, once
	collect             // reads the results of the batch whose callback this is
	publish             // publishes a value
	answer              // is an approve whose signal the handler answers
)

// program is a task with its handler. Its name is its kind.
type program struct {
	name, queue string
	hasPayload  bool
	actions     []action
}

// submission is one call of a producer.
type submission struct {
	tasks    []*program
	callback *program // if set, the tasks are a batch
}

// scenario is what a seed draws.
type scenario struct {
	submissions []submission
	programs    map[string]*program
}

// The queue "reports" keeps one result for a week, and nothing handles the dead letters of the queue "junk".
const reports, junk = "reports", "junk"

var workQueues = []string{"a", "b"}

func drawScenario(seed uint64) *scenario {
	rng := rand.New(rand.NewPCG(seed, 0))
	s := &scenario{programs: make(map[string]*program)}
	submit := func(p *program) { s.submissions = append(s.submissions, submission{tasks: []*program{p}}) }
	submit(s.add(reports))
	var senders []*program
	for range 12 {
		queue := workQueues[rng.IntN(len(workQueues))]
		if rng.IntN(4) == 0 {
			s.submissions = append(s.submissions, s.drawBatch(rng, queue))
			continue
		}
		p := s.drawWorkflow(rng, queue, 0)
		submit(p)
		if rng.IntN(3) == 0 { // it holds its room until a task runs that was submitted later
			p.actions = append(p.actions, action{verb: listen, name: "notified"})
			sender := s.add(queue)
			sender.actions = []action{{verb: notify, name: "notify", other: p}}
			senders = append(senders, sender)
		}
		if len(senders) > 0 && rng.IntN(2) == 0 {
			submit(senders[0])
			senders = senders[1:]
		}
	}
	for _, sender := range senders {
		submit(sender)
	}
	return s
}

func (s *scenario) add(queue string) *program {
	p := &program{name: fmt.Sprint("p", len(s.programs)), queue: queue}
	s.programs[p.name] = p
	return p
}

func (s *scenario) drawBatch(rng *rand.Rand, queue string) submission {
	batch := submission{callback: s.add(queue)}
	batch.callback.actions = []action{{verb: collect, name: "collect"}}
	for range 1 + rng.IntN(15) {
		batch.tasks = append(batch.tasks, s.add(queue))
	}
	return batch
}

func (s *scenario) drawWorkflow(rng *rand.Rand, queue string, depth int) *program {
	p := s.add(queue)
	p.hasPayload = rng.IntN(2) == 0
	verbs := []verb{step, step, step, sleep, fail, publish}
	if depth < 2 {
		verbs = append(verbs, call, call)
	}
	if depth == 0 {
		verbs = append(verbs, approve, approve, answer, die)
	}
	for i := range rng.IntN(8 >> depth) {
		a := action{verb: verbs[rng.IntN(len(verbs))], name: fmt.Sprint("s", i)}
		if a.verb == call {
			for range 1 + rng.IntN(3) {
				a.children = append(a.children, s.drawWorkflow(rng, workQueues[rng.IntN(len(workQueues))], depth+1))
			}
		}
		p.actions = append(p.actions, a)
	}
	return p
}
