package registry

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
)

const maxTagPages = 500

// nextPage extracts the query of the next page from the Link header. The rest of the URL is ignored, so that the login is never sent to another host.
var nextPage = regexp.MustCompile(`<[^>?]*\?([^>]+)>[^,]*rel="?next`)

// Tags lists the tags of a repository. Docker Hub doesn't count that as a pull. Callers share the result, and must not change it.
func (c *Client) Tags(ctx context.Context, name Name) ([]string, error) {
	name.Reference = ""
	return c.tags.get(ctx, c.clock, name, func() (all []string, err error) {
		query := "n=1000"
		for range maxTagPages {
			var page []string
			err := c.withSession(ctx, name, func(ctx context.Context, s *session) (err error) {
				page, query, err = s.tagPage(ctx, query)
				return err
			})
			if err != nil {
				return nil, err
			}

			all = append(all, page...)
			if query == "" {
				return all, nil
			}
		}
		return nil, fmt.Errorf("%w: its list of tags has more than %d pages", ErrInvalid, maxTagPages)
	})
}

// tagPage returns one page of tags, and the query for the next page, which is empty after the last page.
func (s *session) tagPage(ctx context.Context, query string) (tags []string, next string, err error) {
	header, body, err := s.sendTo(ctx, http.MethodGet, "/tags/list?"+query)
	if err != nil {
		return nil, "", err
	}

	var page struct{ Tags []string }
	if err := json.Unmarshal(body, &page); err != nil {
		return nil, "", fmt.Errorf("%w: %s", ErrInvalid, oneLine(err.Error()))
	}
	if match := nextPage.FindStringSubmatch(strings.Join(header.Values("Link"), ",")); match != nil {
		next = match[1]
	}
	return page.Tags, next, nil
}
