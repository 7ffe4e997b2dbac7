package incus

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/coder/websocket"
)

// Connected is a pseudo-action that WatchLifecycle reports first, as soon as it is connected. Earlier events are not delivered.
const Connected = "connected"

// WatchLifecycle calls onEvent with the action of each lifecycle event in the project, such as "instance-started". It blocks until the connection ends.
func (c *Client) WatchLifecycle(ctx context.Context, onEvent func(action string)) error {
	k := call{method: http.MethodGet, path: apiPath("events"), query: url.Values{"type": {"lifecycle"}}}
	header := http.Header{}
	c.authorize(header)
	options := &websocket.DialOptions{HTTPClient: c.link.http, HTTPHeader: header}
	socket, _, err := websocket.Dial(ctx, c.link.endpoint.base+c.location(k), options) //nolint:bodyclose // Dial takes care of it
	if err != nil {
		return err
	}
	defer func() { _ = socket.CloseNow() }()

	onEvent(Connected)
	for {
		_, text, err := socket.Read(ctx)
		if err != nil {
			return err
		}
		var event struct {
			Metadata struct {
				Action string `json:"action"`
			} `json:"metadata"`
		}
		if json.Unmarshal(text, &event) == nil {
			onEvent(event.Metadata.Action)
		}
	}
}
