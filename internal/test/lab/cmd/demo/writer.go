//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// writer adds rows to the notes App, one after the other, until it is stopped. It retries each row until the App confirms it.
type writer struct {
	url  string
	stop context.CancelFunc
	done chan struct{}

	rows int           // number of rows that the App has confirmed
	down time.Duration // longest time without a confirmed row
}

func startWriter(ctx context.Context, url string) *writer {
	ctx, stop := context.WithCancel(ctx)
	w := &writer{url: url, stop: stop, done: make(chan struct{})}
	go w.write(ctx)
	return w
}

func (w *writer) write(ctx context.Context) {
	defer close(w.done)
	client := &http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	last := time.Now()
	defer func() { w.down = max(w.down, time.Since(last)) }() // the App may be back only just now

	for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		resp, err := client.Post(w.url+"rows", "text/plain", strings.NewReader("1"))
		if err != nil {
			continue
		}
		_ = resp.Body.Close()
		if resp.StatusCode == http.StatusCreated {
			w.rows++
			w.down = max(w.down, time.Since(last))
			last = time.Now()
		}
	}
}

// result stops the writer and returns an error if the App has lost confirmed rows. The argument is the number of rows that the App
// had before the writer started.
func (w *writer) result(before int) (written, error) {
	w.stop()
	<-w.done
	rows, err := countRows(w.url)
	if err != nil {
		return written{}, err
	}

	found := written{rows: rows, confirmed: w.rows, lost: max(0, before+w.rows-rows), down: w.down}
	if found.lost > 0 {
		return found, fmt.Errorf("data was lost: %s", found)
	}
	return found, nil
}

// written is the result of a writer. rows is what the App has in all.
type written struct {
	rows, confirmed, lost int
	down                  time.Duration
}

func (w written) String() string {
	return fmt.Sprintf("down %.0fs, %d of %d rows lost", w.down.Seconds(), w.lost, w.confirmed)
}

func countRows(url string) (int, error) {
	resp, err := http.Get(url + "count")
	if err != nil {
		return 0, fmt.Errorf("count the rows: %w", err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, fmt.Errorf("count the rows: %w", err)
	}
	var rows int
	if _, err := fmt.Sscan(string(body), &rows); err != nil {
		return 0, fmt.Errorf("count the rows: %s: %q", resp.Status, body)
	}
	return rows, nil
}
