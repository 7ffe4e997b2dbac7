package incus

import (
	"context"
	"net/http"
	"regexp"
	"strconv"
)

// maxMetrics is far above the metrics of some hundred instances.
const maxMetrics = 16 << 20

var inactiveFile = regexp.MustCompile(`(?m)^incus_memory_Inactive_file_bytes\{(?:.*,)?name="([^"]+)".*\} (\S+)$`)

// GetInactiveFileBytes returns the page cache that each instance of one node has not used lately. The state of an instance counts it as used
// memory. Incus computes all metrics of the project for this, and keeps them for 8 seconds.
func (c *Client) GetInactiveFileBytes(ctx context.Context) (map[string]uint64, error) {
	got, err := c.do(ctx, call{method: http.MethodGet, path: apiPath("metrics"), target: true, stream: true, text: true, limit: maxMetrics})
	if err != nil {
		return nil, err
	}

	all := map[string]uint64{}
	for _, match := range inactiveFile.FindAllStringSubmatch(string(got.raw), -1) {
		bytes, _ := strconv.ParseFloat(match[2], 64) // it stays 0
		all[match[1]] = uint64(bytes)
	}
	return all, nil
}
