package nightly

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const pingTries = 3

// ping calls the URL in the file ping_url as Healthchecks expects it. That URL is a secret, so no error has it.
func ping(ctx context.Context, folder string, good bool, report string) error {
	text, err := os.ReadFile(filepath.Join(folder, "ping_url"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	address, err := url.Parse(strings.TrimSpace(strings.TrimPrefix(string(text), "\ufeff")))
	if err != nil || address.Host == "" {
		return errors.New("the file ping_url must have one URL, such as https://hc-ping.com/KEY")
	}
	if !good {
		address = address.JoinPath("fail")
	}

	for try := range pingTries {
		time.Sleep(time.Duration(try) * time.Second)
		if good && try == pingTries-1 { // the receiver may take only GET
			report = ""
		}
		if err = send(ctx, address, report); err == nil {
			return nil
		}
	}
	if failed, is := errors.AsType[*url.Error](err); is {
		err = failed.Err
	}
	return fmt.Errorf("could not call ping_url: %w", err)
}

func send(ctx context.Context, address *url.URL, report string) error {
	method := http.MethodPost
	if report == "" {
		method = http.MethodGet
	}
	request, err := http.NewRequestWithContext(ctx, method, address.String(), strings.NewReader(report))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "text/plain; charset=utf-8")

	response, err := (&http.Client{Timeout: 15 * time.Second}).Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode >= http.StatusBadRequest {
		return errors.New(response.Status)
	}
	return nil
}
