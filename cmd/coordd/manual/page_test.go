package manual

import "testing"

func TestFindReturnsASectionWithItsSubsections(t *testing.T) {
	const want = "## The name\n\n```sh\n# a comment\n```\n\n### Part\n\n"
	p := parse("# Page\n\n" + want + "## Other\n")
	if got, _ := p.find("the-name"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	for _, anchor := range []string{"gone", "a-comment"} {
		if got, found := p.find(anchor); found {
			t.Errorf("%s: got %q", anchor, got)
		}
	}
}
