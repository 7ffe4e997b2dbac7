package incus

import (
	"context"
	"net/http"
	"regexp"
	"strconv"
)

// maxMetrics limits the size of the response. It is far above the size of the metrics of a few hundred instances.
const maxMetrics = 16 << 20

var inactiveFile = regexp.MustCompile(`(?m)^incus_memory_Inactive_file_bytes\{(?:.*,)?name="([^"]+)".*\} (\S+)$`)

// GetInactiveFileBytes returns the size of the inactive page cache of each instance on one node, keyed by instance name. The memory usage in an instance's
// state includes this cache. To respond, Incus computes all metrics of the project, and caches them for 8 seconds.
func (c *Client) GetInactiveFileBytes(ctx context.Context) (map[string]uint64, error) {
	got, err := c.do(ctx, call{method: http.MethodGet, path: apiPath("metrics"), target: true, stream: true, text: true, limit: maxMetrics})
	if err != nil {
		return nil, err
	}

	all := map[string]uint64{}
	for _, match := range inactiveFile.FindAllStringSubmatch(string(got.raw), -1) {
		bytes, _ := strconv.ParseFloat(match[2], 64) // 0 on error
		all[match[1]] = uint64(bytes)
	}
	return all, nil
}
