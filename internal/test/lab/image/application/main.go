//go:build linux

// Command application is a substitute for a self-hosted application. It stores rows in a file.
//
//	GET /          the start page, with -page
//	GET HEALTH     the health check of the real application
//	GET /release   the value of RELEASE
//	GET /rows      all rows
//	POST /rows     adds the body as a row
//
// If BROKEN is set, it overwrites its data, as a failed migration does. With FAULT=page, only its start page fails, and with FAULT=crash,
// it exits once, after twenty rows.
//
// It imports only the standard library, because
// it is compiled outside of the module.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"
)

var (
	port      = flag.String("port", "", "HTTP port")
	data      = flag.String("data", "", "directory of the data")
	health    = flag.String("health", "", "path of the health check")
	healthy   = flag.String("healthy", "ok", "response to the health check")
	unhealthy = flag.String("unhealthy", "", "response of a broken release to the health check, with status 200; if empty, see -page")
	page      = flag.Bool("page", false, "serve a start page, on which a broken release answers 500 instead of exiting")
	dns       = flag.Bool("dns", false, "answer DNS queries")
)

func main() {
	log.SetFlags(0)
	flag.Parse()
	if err := run(); err != nil {
		log.Fatal("Error: ", err)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGWINCH)
	defer stop()
	rows, err := os.OpenFile(filepath.Join(*data, "rows"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer rows.Close()
	mux, status := http.NewServeMux(), *healthy
	pageStatus := http.StatusOK
	if os.Getenv("FAULT") == "page" {
		pageStatus = http.StatusInternalServerError
	}
	if os.Getenv("BROKEN") == "" {
		handleRows(mux, rows)
	} else {
		err := errors.Join(errors.New("the migration failed"), rows.Truncate(0))
		if *unhealthy == "" && !*page {
			return err
		}
		log.Print("Error: ", err)
		status = *unhealthy
		pageStatus = http.StatusInternalServerError
	}

	if *page {
		mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, http.StatusText(pageStatus), pageStatus) })
	}
	mux.HandleFunc("GET "+*health, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, status) })
	mux.HandleFunc("GET /release", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, os.Getenv("RELEASE")) })

	server := &http.Server{Addr: ":" + *port, Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	failed := make(chan error, 2)
	go func() { failed <- server.ListenAndServe() }()
	if *dns {
		go func() { failed <- serveDNS() }()
	}
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return server.Shutdown(context.Background())
	}
}

func handleRows(mux *http.ServeMux, rows *os.File) {
	var count atomic.Int64
	mux.HandleFunc("GET /rows", func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, rows.Name()) })
	mux.HandleFunc("POST /rows", func(w http.ResponseWriter, r *http.Request) {
		if count.Add(1) > 20 && os.Getenv("FAULT") == "crash" && os.Mkdir("/crashed", 0o700) == nil { // only once
			log.Fatal("Error: too many rows")
		}
		row, err := io.ReadAll(r.Body)
		if err == nil {
			_, err = rows.Write(append(row, '\n'))
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
}

// serveDNS answers each query with a response that has no records.
func serveDNS() error {
	conn, err := net.ListenPacket("udp", ":53")
	if err != nil {
		return err
	}
	message := make([]byte, 512)
	for {
		n, client, err := conn.ReadFrom(message)
		if err != nil {
			return err
		}
		message[2] |= 0x80 // marks a response
		_, _ = conn.WriteTo(message[:n], client)
	}
}
