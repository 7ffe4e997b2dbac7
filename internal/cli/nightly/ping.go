package nightly

import (
	"context"
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/ping"
)

// sendReport sends the outcome of a run to the monitoring URL in the file ping_url. It does nothing if that file doesn't exist.
func sendReport(ctx context.Context, folder string, good bool, report string) error {
	text, err := os.ReadFile(filepath.Join(folder, "ping_url"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	const byteOrderMark = "\ufeff"
	address, err := url.Parse(strings.TrimSpace(strings.TrimPrefix(string(text), byteOrderMark)))
	if err != nil || address.Host == "" {
		return errors.New("the file ping_url must have one URL, such as https://hc-ping.com/KEY")
	}
	return ping.Report{IsWell: good, Text: report}.Deliver(ctx, nil, address, time.Sleep) // nil: the default HTTP transport
}
