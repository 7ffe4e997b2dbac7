//go:build lab

package acceptance_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// writer inserts numbered rows one after the other, and records the rows that the database has acknowledged. After an error, it reconnects like an
// application.
type writer struct {
	dsn   string
	pause time.Duration // after each row
	stop  context.CancelFunc
	done  chan struct{}

	mu           sync.Mutex
	acknowledged []int
	times        []time.Time // of acknowledged
	sent         []time.Time // when each row of PostgreSQL was sent, beginning with row 1
	last         time.Time
	gap          time.Duration // longest time between two acknowledged rows
	readOnly     int           // connections to a standby
	failed       int           // failed attempts
	lastError    error
}

// startWriter creates the table and starts to write.
func startWriter(t *testing.T, dsn string) *writer {
	t.Helper()
	return startWriterWith(t, dsn, 5*time.Millisecond)
}

func startWriterWith(t *testing.T, dsn string, pause time.Duration) *writer {
	t.Helper()
	w := &writer{dsn: dsn, pause: pause, done: make(chan struct{})}
	for start := time.Now(); ; time.Sleep(500 * time.Millisecond) {
		_, err := query(t.Context(), dsn, "create table if not exists numbers (n bigint primary key)")
		if err == nil {
			break
		}
		if time.Since(start) > time.Minute {
			t.Fatalf("could not create the table: %v", err)
		}
	}
	ctx, stop := context.WithCancel(context.Background())
	w.stop = stop
	go w.run(ctx)
	t.Cleanup(w.end)
	return w
}

func (w *writer) run(ctx context.Context) {
	defer close(w.done)
	n := 0
	for ctx.Err() == nil {
		if err := w.session(ctx, &n); err != nil && ctx.Err() == nil {
			w.mu.Lock()
			w.failed++
			w.lastError = err
			w.mu.Unlock()
			time.Sleep(4 * w.pause)
		}
	}
}

// session writes over one connection until it breaks.
func (w *writer) session(ctx context.Context, n *int) error {
	if isMariaDB(w.dsn) {
		return w.insertMariaDB(ctx, n)
	}
	connect, stop := context.WithTimeout(ctx, 5*time.Second)
	defer stop()
	c, err := pgconn.Connect(connect, w.dsn)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close(context.Background()) }()
	rows, err := c.Exec(connect, "select pg_is_in_recovery()").ReadAll()
	if err != nil {
		return err
	}
	if string(rows[0].Rows[0][0]) == "t" {
		w.mu.Lock()
		w.readOnly++
		w.mu.Unlock()
		return fmt.Errorf("the port for writes routed to a standby")
	}
	for ctx.Err() == nil {
		*n++ // never reuse a number: after an error, the row may still have been written
		w.mu.Lock()
		w.sent = append(w.sent, time.Now())
		w.mu.Unlock()
		write, stop := context.WithTimeout(ctx, 5*time.Second)
		_, err := c.Exec(write, "insert into numbers values ("+strconv.Itoa(*n)+")").ReadAll()
		stop()
		if err != nil {
			return err
		}
		w.acknowledge(*n)
		time.Sleep(w.pause)
	}
	return nil
}

func (w *writer) acknowledge(n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if !w.last.IsZero() {
		w.gap = max(w.gap, now.Sub(w.last))
	}
	w.last = now
	w.acknowledged = append(w.acknowledged, n)
	w.times = append(w.times, now)
}

// before returns the rows that were acknowledged before a time.
func (w *writer) before(moment time.Time) []int {
	w.mu.Lock()
	defer w.mu.Unlock()
	count, _ := slices.BinarySearchFunc(w.times, moment, time.Time.Compare)
	return slices.Clone(w.acknowledged[:count])
}

func (w *writer) end() {
	w.stop()
	<-w.done
}

// reset returns the longest gap between two acknowledged rows, and sets it to zero.
func (w *writer) reset() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	gap := w.gap
	w.gap = 0
	return gap
}

// check stops writing and fails if an acknowledged row is missing.
func (w *writer) check(t *testing.T, what string) {
	t.Helper()
	w.end()
	var rows [][][]byte
	for start := time.Now(); ; time.Sleep(500 * time.Millisecond) {
		var err error
		if rows, err = query(t.Context(), w.dsn, "select n from numbers"); err == nil {
			break
		}
		if time.Since(start) > time.Minute {
			t.Fatalf("%s: could not read the rows: %v", what, err)
		}
	}
	there := map[string]bool{}
	for _, row := range rows {
		there[string(row[0])] = true
	}
	lost := 0
	for _, n := range w.acknowledged {
		if !there[strconv.Itoa(n)] {
			lost++
		}
	}
	t.Logf("%s: %d rows acknowledged, %d lost; longest gap between two rows %.2f s; %d failed attempts (latest: %v); %d connections to a standby",
		what, len(w.acknowledged), lost, w.gap.Seconds(), w.failed, w.lastError, w.readOnly)
	if lost > 0 {
		t.Errorf("%s: %d acknowledged rows are lost", what, lost)
	}
	if w.readOnly > 0 {
		t.Errorf("%s: the port for writes routed to a standby %d times", what, w.readOnly)
	}
	if len(w.acknowledged) < 100 {
		t.Errorf("%s: only %d rows were written, want at least 100", what, len(w.acknowledged))
	}
}

// reader repeatedly reads over new connections and counts failures.
type reader struct {
	stop   context.CancelFunc
	done   chan struct{}
	reads  int
	failed []error
}

func startReader(t *testing.T, dsn string) *reader {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	r := &reader{stop: stop, done: make(chan struct{})}
	go func() {
		defer close(r.done)
		for ctx.Err() == nil {
			_, err := query(ctx, dsn, "select 1")
			if ctx.Err() != nil {
				return
			}
			if r.reads++; err != nil {
				r.failed = append(r.failed, err)
			}
			time.Sleep(5 * time.Millisecond)
		}
	}()
	t.Cleanup(r.end)
	return r
}

func (r *reader) end() {
	r.stop()
	<-r.done
}

// check stops reading and fails if a read failed.
func (r *reader) check(t *testing.T) {
	t.Helper()
	r.end()
	t.Logf("%d reads, %d failed", r.reads, len(r.failed))
	if len(r.failed) > 0 {
		t.Errorf("%d of %d reads on the readers' port failed, the first with: %v", len(r.failed), r.reads, r.failed[0])
	}
	if r.reads < 100 {
		t.Errorf("only %d reads, want at least 100", r.reads)
	}
}

// query runs one statement over a new connection.
func query(ctx context.Context, dsn, statement string) ([][][]byte, error) {
	ctx, stop := context.WithTimeout(ctx, 10*time.Second)
	defer stop()
	if isMariaDB(dsn) {
		return queryMariaDB(ctx, dsn, statement)
	}
	c, err := pgconn.Connect(ctx, dsn)
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close(context.Background()) }()
	results, err := c.Exec(ctx, statement).ReadAll()
	if err != nil || len(results) == 0 {
		return nil, err
	}
	return results[0].Rows, results[0].Err
}
