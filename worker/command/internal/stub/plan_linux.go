package stub

import (
	"strconv"
	"strings"
)

// Name is the argv[0] with which the worker starts its own executable as a helper process (a stub).
// There are no further arguments.
const Name = "command-stub"

// SharedMemory is the directory of POSIX shared memory and named semaphores.
const SharedMemory = "/dev/shm"

// The file descriptors that the helper process inherits from the worker.
const (
	SocketFD  = 3 // a socket that carries the Plan from the worker, and the outcome back
	RulesetFD = 4 // a Landlock ruleset, if Plan.Filter is set
	GroupFD   = 5 // cgroup.procs of the command's cgroup; open only if Plan.Group is set
)

// Plan tells the helper process which program to execute, and with which cgroup, limits, user and
// sandbox.
type Plan struct {
	Path, Dir string
	Args, Env []string

	Group  bool     // the process joins the command's cgroup, through GroupFD
	Limits []uint64 // triples of resource, soft limit and hard limit
	User   []uint64 // user id, group id and supplementary group ids; empty for the worker's user

	// Filter is a seccomp program in the kernel's format. If it is set, the process also applies
	// the Landlock ruleset and drops its capabilities. Keep is the bit mask of the capabilities
	// that it does not drop.
	Filter string
	Keep   uint64

	// Isolate means that the stub has its own mount namespace, in which only the paths in Writable
	// stay writable.
	Isolate  bool
	Writable []string
	NoStdin  bool     // standard input is /dev/null
	MapIDs   []uint64 // the worker's user and group, if the stub has its own user namespace

	// SharedAccess is the command's Landlock rights on /dev/shm. If it is not 0 and Isolate is set,
	// the process mounts its own empty /dev/shm.
	SharedAccess uint64
}

// Encode serializes p for sending it from the worker to the helper process. Both are the same
// executable, so the format needs no version.
func (p *Plan) Encode() []byte {
	c := planCodec{writing: true}
	p.encodeOrDecode(&c)
	return c.out
}

func decodePlan(data string) *Plan {
	p := new(Plan)
	p.encodeOrDecode(&planCodec{in: data})
	return p
}

// encodeOrDecode passes every field of p to c, which either encodes or decodes it.
func (p *Plan) encodeOrDecode(c *planCodec) {
	c.text(&p.Path)
	c.text(&p.Dir)
	c.text(&p.Filter)
	c.number(&p.Keep)
	c.number(&p.SharedAccess)
	for _, flag := range []*bool{&p.Group, &p.Isolate, &p.NoStdin} {
		text := strconv.FormatBool(*flag)
		c.text(&text)
		*flag = text == "true"
	}
	for _, texts := range []*[]string{&p.Args, &p.Env, &p.Writable} {
		encodeOrDecodeList(c, texts, c.text)
	}
	for _, numbers := range []*[]uint64{&p.Limits, &p.User, &p.MapIDs} {
		encodeOrDecodeList(c, numbers, c.number)
	}
}

// planCodec appends values to out if writing is set, and otherwise decodes them from in.
type planCodec struct {
	writing bool
	out     []byte
	in      string
}

func (c *planCodec) number(n *uint64) {
	if c.writing {
		c.out = append(strconv.AppendUint(c.out, *n, 10), ' ')
		return
	}
	digits, rest, ok := strings.Cut(c.in, " ")
	if !ok {
		fail("read the plan", errTruncated)
	}
	*n, _ = strconv.ParseUint(digits, 10, 64) // the worker wrote a valid number
	c.in = rest
}

func (c *planCodec) text(s *string) {
	n := uint64(len(*s))
	c.number(&n)
	if c.writing {
		c.out = append(c.out, *s...)
		return
	}
	if n > uint64(len(c.in)) {
		fail("read the plan", errTruncated)
	}
	*s, c.in = c.in[:n], c.in[n:]
}

func encodeOrDecodeList[T any](c *planCodec, items *[]T, item func(*T)) {
	n := uint64(len(*items))
	c.number(&n)
	if !c.writing {
		*items = make([]T, n)
	}
	for i := range *items {
		item(&(*items)[i])
	}
}
