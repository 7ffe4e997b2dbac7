//go:build lab

package acceptance_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v5"
)

// request sends an HTTP request. All domains point to the server.
func (h *home) request(method, url, body string) (string, error) {
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			if _, port, found := strings.Cut(address, ".localhost:"); found {
				address = net.JoinHostPort(h.listen, port)
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		},
	}}
	request, err := http.NewRequestWithContext(h.t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s %s: %s", method, url, response.Status)
	}
	text, err := io.ReadAll(response.Body)
	return string(text), err
}

// get returns a page. It retries, because Caddy gets its certificates after it has started.
func (h *home) get(url string) string {
	h.t.Helper()
	text, err := backoff.Retry(h.t.Context(), func() (string, error) { return h.request(http.MethodGet, url, "") }, backoff.WithMaxElapsedTime(30*time.Second))
	h.must(err)
	return text
}

// repeat calls act in the background until stop is called.
func (h *home) repeat(act func()) (stop func()) {
	ctx, cancel := context.WithCancel(h.t.Context())
	var done sync.WaitGroup
	done.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			act()
		}
	})
	h.t.Cleanup(done.Wait)
	return func() { cancel(); done.Wait() }
}

// writeDuring writes rows to url while act runs. The test fails if a row is lost. It returns the number of failed writes.
func (h *home) writeDuring(what, url string, act func()) (failed int) {
	h.t.Helper()
	began := time.Now()
	if strings.HasPrefix(url, "postgres:") {
		dsn := url + "?sslmode=disable&connect_timeout=3&password=" + homePassword
		w := startWriter(h.t, dsn)
		act()
		w.check(h.t, fmt.Sprintf("%s in %.0f s", what, time.Since(began).Seconds()))
		_, err := query(h.t.Context(), dsn, "drop table numbers")
		h.must(err)
		return w.failed
	}
	rows := strings.Fields(h.get(url + "/rows"))
	last, gap := time.Now(), time.Duration(0)
	write := func() error {
		row := strconv.FormatInt(time.Now().UnixNano(), 10)
		_, err := h.request(http.MethodPost, url+"/rows", row)
		if err == nil {
			rows, gap, last = append(rows, row), max(gap, time.Since(last)), time.Now()
		}
		return err
	}
	h.must(write())
	stop := h.repeat(func() {
		if write() != nil {
			failed++
		}
	})
	act()
	stop()
	h.must(write())
	written, stored := len(rows), strings.Fields(h.get(url+"/rows"))
	lost := len(slices.DeleteFunc(rows, func(row string) bool { return slices.Contains(stored, row) }))
	h.t.Logf("%s in %.0f s: %d rows acknowledged, %d lost; longest gap between two rows %.2f s; %d failed attempts",
		what, time.Since(began).Seconds(), written, lost, gap.Seconds(), failed)
	if lost > 0 {
		h.t.Errorf("%s: %d acknowledged rows are lost", what, lost)
	}
	return failed
}

// queryDNS sends a query for pi.hole, and waits for any response.
func queryDNS(server string) error {
	conn, err := net.Dial("udp", net.JoinHostPort(server, "53"))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	_, err = io.WriteString(conn, "id\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x02pi\x04hole\x00\x00\x01\x00\x01")
	if err = errors.Join(err, conn.SetDeadline(time.Now().Add(time.Second))); err == nil {
		_, err = conn.Read(make([]byte, 512))
	}
	return err
}

// watchDNS queries both Pi-hole servers until stop is called. The test fails if neither answers.
func watchDNS(h *home) (stop func()) {
	queries := 0
	end := h.repeat(func() {
		queries++
		// The first server may come back while the client waits for the second, so retry the first, as resolvers do.
		if !slices.ContainsFunc([]string{".2", ".3", ".2"}, func(host string) bool { return queryDNS(h.subnet+host) == nil }) {
			h.t.Error("no DNS server answers")
		}
	})
	return func() { end(); h.t.Logf("%d DNS queries", queries) }
}
