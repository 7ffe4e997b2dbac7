package postgres

import (
	"context"
	_ "embed" // for request.py and kill.py
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// requestProgram and killProgram run in instances. Python is always installed there, because Patroni needs it.
//
//go:embed request.py
var requestProgram string

//go:embed kill.py
var killProgram string

// fromInside sends requests from inside the instance, since Reload has no renderer.Dialer.
type fromInside struct {
	machine renderer.Machine
	host    string
	port    int
}

// send implements transport. It retries if the response is lost, which is safe because Reload sends only idempotent requests.
func (f fromInside) send(ctx context.Context, t renderer.Target, q request) (answer, error) {
	input, err := json.Marshal(map[string]any{
		"url": "http://" + net.JoinHostPort(f.host, strconv.Itoa(f.port)) + q.path, "method": q.method, "body": string(q.body), "user": q.user, "secret": q.secret,
		"timeout": int(requestTimeout / time.Second),
	})
	if err != nil {
		return answer{}, err
	}
	text, err := inside{f.machine, t.Instance}.run(ctx, "ask "+net.JoinHostPort(f.host, strconv.Itoa(f.port)), []string{"python3", "-c", requestProgram}, string(input))
	if err != nil {
		return answer{}, err
	}
	var got struct {
		Status int    `json:"status"`
		Body   string `json:"body"`
	}
	if err := json.Unmarshal([]byte(text), &got); err != nil {
		return answer{}, fmt.Errorf("could not decode the response: %w", err)
	}
	return answer{got.Status, []byte(got.Body)}, nil
}

// within returns a client for an instance's Patroni that sends its requests from inside the instance.
func within(a renderer.App, machine renderer.Machine, instance string) patroni {
	return patroni{fromInside{machine, "127.0.0.1", a.Params.Int("restapi_port")}, renderer.Target{Instance: instance}, a.Secrets["restapi"]}
}

// reload makes Patroni read its files again, which takes up to loop_wait.
func (p patroni) reload(ctx context.Context) error {
	got, err := p.ask(ctx, http.MethodPost, "/reload", nil, requestTimeout)
	if err == nil && got.status != http.StatusAccepted && got.status != http.StatusOK {
		err = fmt.Errorf("POST /reload on the Patroni API of %s: %s", p.target.Instance, got.text())
	}
	return err
}
