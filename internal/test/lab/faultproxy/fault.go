package faultproxy

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// Bursts makes all requests fail at the start of each period, for the duration given as the second argument. The responses cycle
// through the given HTTP statuses. The counter is incremented for each failed request.
func Bursts(period, lasts time.Duration, hit *atomic.Int64, statuses ...int) Fault {
	begun := time.Now()
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if time.Since(begun)%period >= lasts {
			next.ServeHTTP(w, r)
			return
		}
		status := statuses[int(hit.Add(1))%len(statuses)]
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_, _ = fmt.Fprintf(w, `{"type":"error","status":"","status_code":0,"operation":"","error_code":%d,"error":"a burst of errors","metadata":null}`, status)
	}
}

// Slow delays each request. hit counts the requests.
func Slow(d time.Duration, hit *atomic.Int64) Fault {
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		hit.Add(1)
		select {
		case <-time.After(d):
			next.ServeHTTP(w, r)
		case <-r.Context().Done():
		}
	}
}

// ClockOff adds d to the Date header of responses, as if the server's clock were fast. hit counts the responses.
func ClockOff(d time.Duration, hit *atomic.Int64) Fault {
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		next.ServeHTTP(&offClock{ResponseWriter: w, ahead: d, hit: hit}, r)
	}
}

type offClock struct {
	http.ResponseWriter
	ahead time.Duration
	hit   *atomic.Int64
}

func (o *offClock) WriteHeader(status int) {
	if at, err := http.ParseTime(o.Header().Get("Date")); err == nil {
		o.hit.Add(1)
		o.Header().Set("Date", at.Add(o.ahead).UTC().Format(http.TimeFormat))
	}
	o.ResponseWriter.WriteHeader(status)
}

// Unwrap lets http.ResponseController use the original writer.
func (o *offClock) Unwrap() http.ResponseWriter { return o.ResponseWriter }

// DropWebsockets closes each websocket some time after it was opened. hit counts the websockets.
func DropWebsockets(after time.Duration, hit *atomic.Int64) Fault {
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		next.ServeHTTP(&dropping{ResponseWriter: w, after: after, hit: hit}, r)
	}
}

type dropping struct {
	http.ResponseWriter
	after time.Duration
	hit   *atomic.Int64
}

// Hijack implements http.Hijacker.
func (d *dropping) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := http.NewResponseController(d.ResponseWriter).Hijack()
	if err == nil {
		d.hit.Add(1)
		time.AfterFunc(d.after, func() { _ = conn.Close() })
	}
	return conn, buffered, err
}

// Unwrap lets http.ResponseController use the original writer.
func (d *dropping) Unwrap() http.ResponseWriter { return d.ResponseWriter }
