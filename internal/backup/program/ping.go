//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// masked returns the text of an error without secrets; empty for nil.
func (a *agent) masked(err error) string {
	if err == nil {
		return ""
	}
	text := strings.TrimSpace(err.Error())
	for _, name := range slices.SortedFunc(maps.Keys(a.Variables), func(x, y string) int { return len(a.Variables[y]) - len(a.Variables[x]) }) {
		text = strings.ReplaceAll(text, a.Variables[name], "${"+name+"}")
	}
	return text
}

const pingTries = 3

// ping reports the outcome of a run as Healthchecks expects it. A monitor that lacks /fail notices the silence.
func (a *agent) ping(ctx context.Context, outcome error) (err error) {
	for try := range pingTries {
		time.Sleep(time.Duration(try) * time.Second)
		if err = a.pingOnce(context.WithoutCancel(ctx), outcome); err == nil {
			return nil
		}
	}
	if failed := (*url.Error)(nil); errors.As(err, &failed) { // its text has the URL, which is a secret
		err = failed.Err
	}
	return fmt.Errorf("could not call ping_url: %w", err)
}

func (a *agent) pingOnce(ctx context.Context, outcome error) error {
	address, err := url.Parse(a.PingURL)
	if err != nil || a.PingURL == "" {
		return err
	}
	method := http.MethodGet
	if outcome != nil {
		method, address = http.MethodPost, address.JoinPath("fail")
	}
	request, err := http.NewRequestWithContext(ctx, method, address.String(), strings.NewReader(a.masked(outcome)))
	if err != nil {
		return err
	}
	response, err := (&http.Client{Timeout: 15 * time.Second}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusMultipleChoices {
		return errors.New(response.Status)
	}
	return nil
}
