package incus

import (
	"encoding/base64"
	"encoding/json"
	"strings"
	"time"
)

// TokenExpiry returns the time at which the server stops accepting the bearer token. It returns the zero time if the client has no token, if the token has
// no expiry, or if the client uses the Unix socket, where Incus ignores tokens. Incus accepts only JSON Web Tokens.
func (c *Client) TokenExpiry() time.Time {
	parts := strings.Split(c.link.cfg.OIDCToken, ".")
	if len(parts) != 3 || !strings.HasPrefix(c.Address(), "https:") {
		return time.Time{}
	}

	var claims struct {
		Expiry float64 `json:"exp"`
	}
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil || json.Unmarshal(payload, &claims) != nil || claims.Expiry <= 0 {
		return time.Time{}
	}
	return time.Unix(int64(claims.Expiry), 0)
}
