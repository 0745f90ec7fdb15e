package remote

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

func TestCommentsAndIndentationOfProfiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "config")
	for _, c := range []struct{ text, want string }{
		{"[a]\ns3 = # local\n  endpoint_url = x", "map[a:map[s3.endpoint_url:x]]"},
		{"[a]\nregion = r\t# nearby", "map[a:map[region:r]]"},
		{"[a] # see [b]\nregion = r", "map[a:map[region:r]]"},
		{"[a]\n  aws_session_token =\n  region = r", "map[a:map[region:r]]"},
		{" [a]\n aws_session_token =\n [b]\n aws_access_key_id = k", "map[a:map[] b:map[aws_access_key_id:k]]"},
	} {
		must.OK(t, os.WriteFile(path, []byte(c.text), 0o600))
		if got := fmt.Sprint(must.Get(readSections(path))(t)); got != c.want {
			t.Errorf("%q: got %s, want %s", c.text, got, c.want)
		}
	}
}
