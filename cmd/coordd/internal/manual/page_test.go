package manual

import "testing"

func TestFormerAnchors(t *testing.T) {
	p := parse("# Page\n\n<a id=\"old\"></a>\n<a id=\"older\"></a>\n\n## New name\n\n```sh\n# a comment\n```\n\n" +
		"### Part\n\n<a id=\"next\"></a>\n\n## Other\n")
	const want = "## New name\n\n```sh\n# a comment\n```\n\n### Part\n\n"
	for _, anchor := range []string{"new-name", "old", "older"} {
		if got, _ := p.find(anchor); got != want {
			t.Errorf("%s: got %q, want %q", anchor, got, want)
		}
	}
	for _, anchor := range []string{"gone", "a-comment"} {
		if got, found := p.find(anchor); found {
			t.Errorf("%s: got %q", anchor, got)
		}
	}
}
