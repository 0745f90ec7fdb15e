package history

import (
	"strings"
	"testing"
	"time"
)

func TestCheckTenures(t *testing.T) {
	tenure := func(token int64, from, until time.Duration) Tenure {
		return Tenure{Grant: Grant{Token: token}, From: from, Until: until}
	}
	first := tenure(2, 10, 20)
	for name, c := range map[string]struct {
		lives   []Life
		tenures []Tenure
		want    string
	}{
		"handover":            {[]Life{{Create: 2, Delete: 4, Deleted: 21}}, []Tenure{first, tenure(3, 22, 30)}, ""},
		"key remains":         {[]Life{{Create: 2}}, []Tenure{first}, ""},
		"waiter gives up":     {[]Life{{Create: 3, Delete: 4, Deleted: 15}}, []Tenure{first}, ""},
		"late answer":         {nil, []Tenure{tenure(2, 25, 0), tenure(3, 22, 30)}, ""},
		"second holder":       {nil, []Tenure{tenure(3, 19, 30), first}, "second holder"},
		"brief second holder": {nil, []Tenure{first, tenure(3, 15, 0)}, "second holder"},
		"loss without rival":  {[]Life{{Create: 2, Delete: 3, Deleted: 19}}, []Tenure{first}, "deleted"},
	} {
		err := CheckTenures(c.lives, c.tenures)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
