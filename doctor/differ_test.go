package doctor

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// differing returns an answer with one voter for each letter. Voters with the same letter agree.
func differing(data string) Answer {
	a := Answer{Endpoint: "m1", Description: healthy(len(data)), Hashes: map[uint64]*rpcpb.HashKVResponse{}}
	a.Description.Alarms = []*coorddpb.StoredAlarm{{Type: "CORRUPT", Compared: true}}
	for i, m := range a.Description.Members {
		m.Member.ClientURLs = []string{m.Member.Name}
		a.Hashes[m.Member.ID] = &rpcpb.HashKVResponse{Hash: uint32(data[i])}
	}
	return a
}

// Whichever group is right, doctor's removals leave exactly that group, and never give another one a majority.
func TestRemovalsKeepTheRightData(t *testing.T) {
	removal := regexp.MustCompile(`member remove m(\d) --if-exists --keep m\d --endpoints m(\d)`)
	for _, data := range []string{"ab", "abc", "abbc", "abcc", "aabb", "abbcc", "abcbcbc", "abccddd"} {
		steps := Examine([]Answer{differing(data)}, nil)[0].Next
		for i := range data {
			want := fmt.Sprintf("coordd snapshot save member-%d.db --allow-stale --endpoints m%[1]d", i+1)
			if steps[i].Command != want {
				t.Errorf("%s: step %d is %q, want %q", data, i, steps[i], want)
			}
		}
		unchosen := data
		for _, step := range steps {
			removals := removal.FindAllStringSubmatch(step.Command, -1)
			if removals == nil {
				continue
			}
			right := string(data[removals[0][2][0]-'1'])
			unchosen = strings.ReplaceAll(unchosen, right, "")
			voters, left := strings.Split(data, ""), data
			for _, r := range removals {
				voters[r[1][0]-'1'] = ""
				left = strings.Join(voters, "")
				for _, group := range strings.Split(left, "") {
					if group != right && strings.Count(left, group) > len(left)/2 {
						t.Errorf("%s: %s is right, but %s wins after %s", data, right, group, r[0])
					}
				}
			}
			if left != strings.Repeat(right, strings.Count(data, right)) {
				t.Errorf("%s: %s is right, but %s is left", data, right, left)
			}
		}
		if unchosen != "" {
			t.Errorf("%s: no step keeps %s", data, unchosen)
		}
	}
}

func TestNoRemovalsWithoutComparableHashes(t *testing.T) {
	for name, change := range map[string]func(Answer){
		"missing":          func(a Answer) { delete(a.Hashes, 1) },
		"other revision":   func(a Answer) { a.Hashes[2].HashRevision++ },
		"other compaction": func(a Answer) { a.Hashes[2].CompactRevision++ },
		"the keys agree":   func(a Answer) { a.Hashes[2].Hash = 'a' },
	} {
		a := differing("abc")
		change(a)
		steps := Examine([]Answer{a}, nil)[0].Next
		i := slices.IndexFunc(steps, func(s Step) bool { return strings.Contains(s.Command, "member remove") })
		if !strings.Contains(steps[i].Command, "WRONG_MEMBER") || !strings.Contains(steps[i].Text, "largest") {
			t.Errorf("%s: %q", name, steps[i])
		}
	}
}

func TestCheckRemoval(t *testing.T) {
	for _, c := range []struct {
		data         string
		remove, keep uint64
		refused      bool
	}{
		{"abbc", 4, 0, true},
		{"abbc", 4, 1, true},
		{"abbc", 4, 3, false},
		{"abbc", 2, 0, false},
		{"aabb", 4, 0, false},
		{"aabb", 4, 3, true},
		{"abc", 3, 0, false},
		{"ab", 2, 0, false},
	} {
		warning, err := CheckRemoval(differing(c.data), c.remove, c.keep)
		if warning != "" || (err != nil) != c.refused {
			t.Errorf("%+v: got %q and %v", c, warning, err)
		}
	}
	unproven := differing("abbc")
	delete(unproven.Hashes, 1)
	if warning, err := CheckRemoval(unproven, 4, 0); warning == "" || err != nil {
		t.Errorf("without a hash: got %q and %v", warning, err)
	}
}
