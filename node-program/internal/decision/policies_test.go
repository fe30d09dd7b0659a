package decision

import (
	"encoding/json"
	"testing"
)

func TestWhichPodsAPolicyRestricts(t *testing.T) {
	var pod Pod
	pod.Metadata.Labels = map[string]string{"app": "web"}
	term := func(key, operator, values string) string {
		return `"matchExpressions":[{"key":"` + key + `","operator":"` + operator + `","values":[` + values + `]}]`
	}
	for selector, wanted := range map[string]bool{
		``:                                    true,
		`"matchLabels":{"app":"web"}`:         true,
		`"matchLabels":{"app":"web","to":""}`: false,
		term("app", "In", `"db","web"`):       true,
		term("to", "In", `""`):                false,
		term("app", "NotIn", `"web"`):         false,
		term("to", "NotIn", `""`):             true,
		term("app", "Exists", ``):             true,
		term("to", "Exists", ``):              false,
		term("app", "DoesNotExist", ``):       false,
		term("to", "DoesNotExist", ``):        true,
		term("to", "Unheard", ``):             true,
	} {
		var policy Policy
		if err := json.Unmarshal([]byte(`{"spec":{"policyTypes":["Egress"],"podSelector":{`+selector+`}}}`), &policy); err != nil {
			t.Fatal(err)
		}
		if policy.Restricts(pod, Egress) != wanted || policy.Restricts(pod, Ingress) {
			t.Errorf("{%s}: want egress restricted %t, and ingress not", selector, wanted)
		}
	}
}
