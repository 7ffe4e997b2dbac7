//go:build linux

package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"
)

func TestTheDowntimeAgreesWithTheClockIfItLastsToTheEnd(t *testing.T) {
	const outage = 300 * time.Millisecond
	var rows atomic.Int64
	refused := make(chan struct{}, 1)
	notes := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodGet:
			fmt.Fprint(w, rows.Load())
		case rows.Load() < 3:
			rows.Add(1)
			w.WriteHeader(http.StatusCreated)
		default:
			w.WriteHeader(http.StatusInternalServerError)
			select {
			case refused <- struct{}{}:
			default:
			}
		}
	}))
	defer notes.Close()

	begin := time.Now()
	w := startWriter(t.Context(), notes.URL+"/")
	<-refused
	time.Sleep(outage)
	found, err := w.result(0)

	if took := time.Since(begin); err != nil || found.rows != 3 || found.down < outage || found.down > took {
		t.Errorf("after an outage of %s within %s: %+v, %v", outage, took, found, err)
	}
}
