package stepport

import (
	"encoding/json"
	"fmt"
	"net"
)

// Value is a value that a task's subprocess publishes.
type Value struct {
	Name    string          `json:"name"`
	JSON    json.RawMessage `json:"json"`
	StepKey string          `json:"step_key,omitempty"` // key of the enclosing step, if any
}

// Publish publishes a value through the worker at socket.
func Publish(socket string, v Value) error {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return fmt.Errorf("reach the worker: %w", err)
	}
	defer conn.Close()
	c := &Call{conn: conn, decoder: json.NewDecoder(conn)}
	_, err = c.roundTrip(Ask{Publish: &v})
	return err
}
