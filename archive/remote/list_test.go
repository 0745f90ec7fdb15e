package remote

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// versioned is a bucket that lists like SeaweedFS 4.18. It tells by key whether the object is current.
type versioned map[string]bool

func (v versioned) answer(r *http.Request) *http.Response {
	query := r.URL.Query()
	size, _ := strconv.Atoi(cmp.Or(query.Get("max-keys"), "1000"))
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(v)), func(key string) bool {
		return !strings.HasPrefix(key, query.Get("prefix")) || key < query.Get("start-after") ||
			key <= query.Get("key-marker") || key <= query.Get("continuation-token")
	})
	switch {
	case query.Has("versioning"):
		return reply(200, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	case query.Has("versions"):
		return v.versions(keys)
	}
	return v.objects(keys, size)
}

// objects reads two keys more than a page has, and calls the page the last one unless those fill it.
func (v versioned) objects(keys []string, size int) *http.Response {
	var text strings.Builder
	listed, next := 0, ""
	for i, key := range keys[:min(len(keys), size+2)] {
		if listed == size {
			next = keys[i-1]
			break
		}
		if v[key] {
			fmt.Fprintf(&text, "<Contents><Key>%s</Key><Size>7</Size></Contents>", key)
			listed++
		}
	}
	const page = "<ListBucketResult><IsTruncated>%v</IsTruncated><NextContinuationToken>%s</NextContinuationToken>%s</ListBucketResult>"
	return reply(200, fmt.Sprintf(page, next != "", next, &text))
}

// versions returns a page of at least 1,000 versions and markers, unless it is the last one.
func (v versioned) versions(keys []string) *http.Response {
	var text strings.Builder
	items, next := 0, ""
	for i, key := range keys {
		if items >= 1000 {
			next = keys[i-1]
			break
		}
		if !v[key] {
			fmt.Fprintf(&text, "<DeleteMarker><Key>%s</Key><IsLatest>true</IsLatest></DeleteMarker>", key)
			items++
		}
		fmt.Fprintf(&text, "<Version><Key>%s</Key><IsLatest>%v</IsLatest><Size>7</Size></Version>", key, v[key])
		items++
	}
	const page = "<ListVersionsResult><IsTruncated>%v</IsTruncated><NextKeyMarker>%s</NextKeyMarker>%s</ListVersionsResult>"
	return reply(200, fmt.Sprintf(page, next != "", next, &text))
}

func names(t *testing.T, a *archive.Archive, folder, after string) (all []string, _ error) {
	for o, err := range a.List(t.Context(), folder, after) {
		if err != nil {
			return all, err
		}
		all = append(all, o.Name)
	}
	return all, nil
}

func TestListingPassesDeleteMarkers(t *testing.T) {
	testenv.SkipLong(t)
	seed := testenv.SeedOr(t, 0)
	for round := range uint64(5) {
		scenario(t, "random runs", func(t *testing.T, s *server) {
			rng, bucket := rand.New(rand.NewPCG(seed, round)), versioned{}
			after := fmt.Sprintf("log/%06d", rng.IntN(100))
			var want []string
			for run := range 7 + rng.IntN(2) {
				for range []int{1, 2, 499, 500, 1002, 2100, 5600}[rng.IntN(7)] {
					name, current := fmt.Sprintf("log/%06d", len(bucket)), run%2 == 0
					if bucket["c/"+name] = current; current && name > after {
						want = append(want, name)
					}
				}
			}
			s.fault = bucket.answer
			if got, err := names(t, s.open(plainURL), "log/", after); err != nil || !slices.Equal(got, want) {
				t.Errorf("got %d names (%v), want %d", len(got), err, len(want))
			}
		})
	}
}

func TestListingOfVersions(t *testing.T) {
	testenv.SkipLong(t)
	bucket := versioned{"c/a": true, "c/z": true}
	for i := range 1100 {
		bucket[fmt.Sprint("c/m", i)] = false
	}
	// with answers the requests that have a parameter, and leaves the others to the bucket.
	with := func(parameter string, status int, body string) func(*http.Request) *http.Response {
		return func(r *http.Request) *http.Response {
			if r.URL.Query().Has(parameter) {
				return reply(status, body)
			}
			return bucket.answer(r)
		}
	}
	const denied, busy = "<Error><Code>AccessDenied</Code></Error>", "<Error><Code>SlowDown</Code></Error>"
	for name, fault := range map[string]func(*http.Request) *http.Response{
		"no versioning":         with("versioning", 200, "<VersioningConfiguration/>"),
		"no right to ask":       with("versioning", 403, denied),
		"no right to versions":  with("versions", 403, denied),
		"not implemented":       with("versions", 501, "<Error><Code>NotImplemented</Code></Error>"),
		"an ordinary listing":   with("versions", 200, "<ListBucketResult><IsTruncated>false</IsTruncated><Marker/></ListBucketResult>"),
		"another configuration": with("versioning", 200, "<ListBucketResult/>"),
		"a gateway's 404":       with("versioning", 404, "<html>Not found</html>"),
		"a gateway's 501":       with("versioning", 501, "<html>Not implemented</html>"),
		"an empty answer":       with("versioning", 200, ""),
		"a lasting 500":         with("versioning", 500, "<Error><Code>InternalError</Code></Error>"),
	} {
		scenario(t, name, func(t *testing.T, s *server) {
			s.fault = fault
			a := s.open(plainURL)
			for range 2 {
				s.requests = nil
				if got, err := names(t, a, "", ""); err != nil || !slices.Equal(got, []string{"a"}) {
					t.Errorf("got %v, %v", got, err)
				}
			}
			s.wantMethods("GET")
			s.fault = bucket.answer
			pass(t.Context(), askAgain)
			if got, err := names(t, a, "", ""); err != nil || !slices.Equal(got, []string{"a", "z"}) {
				t.Errorf("after the change of the bucket: got %v, %v", got, err)
			}
		})
	}
	for name, fault := range map[string]func(*http.Request) *http.Response{
		"busy with versions":  with("versions", 503, busy),
		"the page of a proxy": with("versions", 200, "<html>Please log in</html>"),
		"an endless page":     with("versions", 200, "<ListVersionsResult><IsTruncated>true</IsTruncated></ListVersionsResult>"),
	} {
		scenario(t, name, func(t *testing.T, s *server) {
			s.fault = fault
			if got, err := names(t, s.open(plainURL), "", ""); err == nil {
				t.Errorf("the listing has ended with %v, and without an error", got)
			}
		})
	}
	scenario(t, "busy for a moment when asked", func(t *testing.T, s *server) {
		s.fault = func(r *http.Request) *http.Response {
			if r.URL.Query().Has("versioning") {
				s.fault = bucket.answer
			}
			return with("versioning", 503, busy)(r)
		}
		if got, err := names(t, s.open(plainURL), "", ""); err != nil || !slices.Equal(got, []string{"a", "z"}) {
			t.Errorf("got %v, %v", got, err)
		}
	})
	scenario(t, "a refusal after a success", func(t *testing.T, s *server) {
		s.fault = bucket.answer
		a := s.open(plainURL)
		must.Get(names(t, a, "", ""))(t)
		s.fault = with("versions", 403, denied)
		_, err := names(t, a, "", "")
		wantError(t, err, "s3:ListBucketVersions")
	})
	scenario(t, "no wide pages", func(t *testing.T, s *server) {
		refusals := 0
		s.fault = func(r *http.Request) *http.Response {
			if size, _ := strconv.Atoi(r.URL.Query().Get("max-keys")); size > 1000 {
				refusals++
				return refusal(400, "InvalidArgument", "max-keys")
			}
			return bucket.answer(r)
		}
		a := s.open(plainURL)
		for range 2 {
			if got, err := names(t, a, "", ""); err != nil || !slices.Equal(got, []string{"a", "z"}) || refusals != 1 {
				t.Errorf("got %v, %v, after %d refusals", got, err, refusals)
			}
		}
	})
	scenario(t, "folders", func(t *testing.T, s *server) {
		bucket["c/kept/x"], bucket["c/gone/x"] = true, false
		s.fault = func(r *http.Request) *http.Response {
			if query := r.URL.Query(); query.Has("list-type") && query.Get("prefix") == "c/" {
				return page("")
			}
			return with("versions", 200, "<ListVersionsResult><IsTruncated>false</IsTruncated><CommonPrefixes><Prefix>c/gone/</Prefix>"+
				"</CommonPrefixes><CommonPrefixes><Prefix>c/kept/</Prefix></CommonPrefixes></ListVersionsResult>")(r)
		}
		if got, err := names(t, s.open(plainURL), "", ""); err != nil || !slices.Equal(got, []string{"kept/"}) {
			t.Errorf("got %v, %v", got, err)
		}
	})
}

func TestWarningOfVersions(t *testing.T) {
	const amazon = "s3://backups/c?region=eu-west-1"
	for name, x := range map[string]struct {
		url, denied, version string
		want                 int
	}{
		"all rights":                 {plainURL, "", "v1", 0},
		"no right to versions":       {plainURL, "versions", "", 1},
		"neither right":              {plainURL, "versions versioning", "v1", 1},
		"unversioned":                {plainURL, "versions versioning", "", 0},
		"unversioned, with a null":   {plainURL, "versions versioning", "null", 0},
		"AWS, which lists correctly": {amazon, "versions versioning", "v1", 0},
	} {
		scenario(t, name, func(t *testing.T, s *server) {
			a, ctx, warnings := s.open(x.url), t.Context(), 0
			a.Store.(archive.Warner).WarnWith(func(err error) {
				warnings++
				wantError(t, err, "s3:ListBucketVersions")
			})
			must.OK(t, writeSnapshot(ctx, a, 9))
			s.fault = func(r *http.Request) *http.Response {
				switch {
				case slices.ContainsFunc(strings.Fields(x.denied), r.URL.Query().Has):
					return refusal(403, "AccessDenied", "")
				case r.URL.RawQuery != "":
					return versioned{}.answer(r)
				}
				object := s.serve(r)
				object.Header.Set("X-Amz-Version-Id", x.version)
				return object
			}
			for range 2 {
				must.OK(t, list(ctx, a))
				must.OK(t, a.ReadSnapshot(ctx, snapshot, nil))
				if warnings != x.want {
					t.Errorf("got %d warnings, want %d", warnings, x.want)
				}
			}
		})
	}
}
