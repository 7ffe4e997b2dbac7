package incus

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/coder/websocket"
)

// Connected is the action with which WatchLifecycle begins. Events from before it are lost.
const Connected = "connected"

// WatchLifecycle passes on the action of each event in the project, such as "instance-started", until the connection ends.
func (c *Client) WatchLifecycle(ctx context.Context, hear func(action string)) error {
	k := call{method: http.MethodGet, path: apiPath("events"), query: url.Values{"type": {"lifecycle"}}}
	header := http.Header{}
	c.authorize(header)
	options := &websocket.DialOptions{HTTPClient: c.link.http, HTTPHeader: header}
	socket, _, err := websocket.Dial(ctx, c.link.endpoint.base+c.location(k), options) //nolint:bodyclose // Dial takes care of it
	if err != nil {
		return err
	}
	defer func() { _ = socket.CloseNow() }()

	hear(Connected)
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
			hear(event.Metadata.Action)
		}
	}
}
