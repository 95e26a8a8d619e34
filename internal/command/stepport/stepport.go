package stepport

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
)

// SocketVariable is the environment variable that holds the path of the worker's socket.
const SocketVariable = "TASKRAFT_STEPS"

// KeyVariable is the environment variable that passes the step's idempotency key to the command
// that runs the step.
const KeyVariable = "TASKRAFT_STEP_KEY"

// The limits on a step's recorded standard output, without and with support for large values. The
// output must fit into the step as base64.
const maxOutputBytes, maxLargeOutputBytes = 45 << 10, 12_000_000

// Ask is the first message from the subprocess. It starts a step, requests the inputs, or publishes
// a value.
type Ask struct {
	Step    string `json:"step"`
	Inputs  bool   `json:"inputs,omitempty"`  // requests the task's inputs instead of starting a step
	Publish *Value `json:"publish,omitempty"` // publishes this value instead of starting a step
}

// Left is the recorded standard output of a step. If the output exceeds Call.MaxOutput bytes, only
// its size is recorded, in Dropped.
type Left struct {
	Output  []byte `json:"output,omitempty"`
	Dropped int64  `json:"dropped,omitempty"`
}

// Answer is a message from the worker.
type Answer struct {
	Do    bool            `json:"do,omitempty"`
	Key   string          `json:"key,omitempty"`   // the step's idempotency key; sent only if Do is true
	Large bool            `json:"large,omitempty"` // the cluster supports large values; sent only if Do is true
	Done  bool            `json:"done,omitempty"`
	Left  *Left           `json:"left,omitempty"` // the output of a step that ran earlier; sent only if Done is true
	Error string          `json:"error,omitempty"`
	Input json.RawMessage `json:"input,omitempty"`
}

// Call is a subprocess's connection to its worker for one workflow step. [Begin] opens it, and
// Record reports the step's output.
type Call struct {
	conn    net.Conn
	decoder *json.Decoder
	Key     string // the step's idempotency key, if the step must run
	Left    *Left  // the output that an earlier run of the step recorded; nil if the step must run

	MaxOutput int64 // limit on the recorded output, in bytes
}

// Begin connects to the worker at socket, and asks whether the named step must run.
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
	c.Key, c.Left = answer.Key, answer.Left
	if !answer.Do && c.Left == nil {
		return nil, errors.Join(errors.New("the worker's answer is of another version"), conn.Close())
	}
	c.MaxOutput = maxOutputBytes
	if answer.Large {
		c.MaxOutput = maxLargeOutputBytes
	}
	return c, nil
}

// Record sends the step's output, and returns once the worker has recorded it.
func (c *Call) Record(output Left) error {
	answer, err := c.roundTrip(output)
	if err == nil && !answer.Done {
		err = errors.New("the worker's answer is of another version")
	}
	return err
}

// Close closes the connection. If Record has not been called, the step counts as not done.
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
