package stepport

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
)

// SocketVariable names the socket in the environment of programs.
const SocketVariable = "TASKRAFT_STEPS"

// KeyVariable is the step's idempotency key in the environment of what does it.
const KeyVariable = "TASKRAFT_STEP_KEY"

// How many bytes of a step's standard output are kept, without and with large values. They must fit into the step as base64.
const maxOutputBytes, maxLargeOutputBytes = 45 << 10, 12_000_000

// Ask names a step.
type Ask struct {
	Step    string `json:"step"`
	Inputs  bool   `json:"inputs,omitempty"`  // instead of a step
	Publish *Value `json:"publish,omitempty"` // instead of a step
}

// Left is what a step has written to its standard output. Of more than Call.MaxOutput bytes only their
// number is kept.
type Left struct {
	Output  []byte `json:"output,omitempty"`
	Dropped int64  `json:"dropped,omitempty"`
}

// Answer is the worker's.
type Answer struct {
	Do    bool            `json:"do,omitempty"`
	Key   string          `json:"key,omitempty"`   // with Do
	Large bool            `json:"large,omitempty"` // with Do: the cluster has large values
	Done  bool            `json:"done,omitempty"`
	Left  *Left           `json:"left,omitempty"` // with Done, of a step that was done before
	Error string          `json:"error,omitempty"`
	Input json.RawMessage `json:"input,omitempty"`
}

// Call is the program's side of one step.
type Call struct {
	conn    net.Conn
	decoder *json.Decoder
	Key     string // for who does it
	Left    *Left  // nil: it is to be done

	MaxOutput int64 // bytes that can be recorded
}

// Begin asks the worker at a socket for a step.
func Begin(socket, name string) (*Call, error) {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return nil, fmt.Errorf("reach the worker: %w", err)
	}
	c := &Call{conn: conn, decoder: json.NewDecoder(conn)}
	answer, err := c.roundTrip(Ask{Step: name})
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	if c.Key, c.Left = answer.Key, answer.Left; !answer.Do && c.Left == nil {
		return nil, errors.Join(errors.New("the worker's answer is of another version"), conn.Close())
	}
	if c.MaxOutput = maxOutputBytes; answer.Large {
		c.MaxOutput = maxLargeOutputBytes
	}
	return c, nil
}

// Record returns once what the step has left is recorded.
func (c *Call) Record(output Left) error {
	answer, err := c.roundTrip(output)
	if err == nil && !answer.Done {
		err = errors.New("the worker's answer is of another version")
	}
	return err
}

// Close ends the call. Without a Record the step counts as not done.
func (c *Call) Close() error { return c.conn.Close() }

func (c *Call) roundTrip(message any) (Answer, error) {
	if err := json.NewEncoder(c.conn).Encode(message); err != nil {
		return Answer{}, fmt.Errorf("ask the worker: %w", err)
	}
	return c.receive()
}

func (c *Call) receive() (Answer, error) {
	var answer Answer
	if err := c.decoder.Decode(&answer); err != nil {
		return answer, fmt.Errorf("hear the worker: %w", err)
	}
	if answer.Error != "" {
		return answer, errors.New(answer.Error)
	}
	return answer, nil
}
