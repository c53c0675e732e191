#include "kv/client/trust.h"

#include <stdio.h>

#include "net/address.h"

static bool is_trusted_user(const struct kv_trust *t, uint32_t uid)
{
	return uid == 0 || uid == t->self || (t->local && uid == t->runner && uid != KV_NO_UID);
}

static bool is_among_pins(const struct kv_trust *t, const struct net_public *key)
{
	for (uint32_t i = 0; i < t->pin_count; i++)
		if (net_public_same(&t->pins[i].key, key))
			return true;
	return false;
}

enum kv_approach kv__trust_approach(const struct kv_trust *t)
{
	if (net_public_is_set(&t->cluster))
		return KV_APPROACH_PINNED;
	if (t->enrolling)
		return KV_APPROACH_ENROL;
	return t->pin_count && !t->greeted && !t->local ? KV_APPROACH_PROBE : KV_APPROACH_PLAIN;
}

bool kv__trust_allows(const struct kv_trust *t, enum kv_approach how, const struct net_who *who)
{
	if (who->proof == NET_PROOF_TLS && net_public_is_set(&t->only_key) &&
	    !net_public_same(&who->key, &t->only_key) && !net_who_is_signed_by(who, &t->or_signer))
		return false;
	if (net_public_is_set(&t->cluster))
		return who->proof == NET_PROOF_TLS && net_who_is_signed_by(who, &t->cluster);
	if (how == KV_APPROACH_PLAIN)
		return !t->local || (net_who_has_user(who) && is_trusted_user(t, who->uid));
	return how != KV_APPROACH_PROBE || is_among_pins(t, &who->signer) ||
	       is_among_pins(t, &who->next_signer);
}

bool kv__trust_accepts(const struct kv_trust *t, enum kv_approach how, const struct net_who *who,
		       const char *address)
{
	/* A pin is not enough: any cluster can have listed the addresses of a local store. */
	if (t->local && !is_trusted_user(t, who->uid) &&
	    (how != KV_APPROACH_PINNED || address_is_local(address)))
		return false;
	return kv__trust_allows(t, how, who);
}

bool kv__trust_next_witness(const struct kv_trust *t, const struct net_who *who, const char **rest,
			    char out[ADDRESS_SIZE_MAX])
{
	if (t->greeted || t->local || who->proof == NET_PROOF_TLS ||
	    (net_who_has_user(who) && is_trusted_user(t, who->uid)))
		return false;
	while (**rest) {
		size_t len = strcspn(*rest, ",");
		uint32_t uid;

		snprintf(out, ADDRESS_SIZE_MAX, "%.*s", (int)len, *rest);
		*rest += len + ((*rest)[len] == ',');
		if (net_user_at(out, &uid) && is_trusted_user(t, uid))
			return true;
	}
	return false;
}

void kv__trust_greeted(struct kv_trust *t, const struct net_who *who, const struct kv_who *answer)
{
	if (!t->local && answer->door != KV_DOOR_OPEN && net_who_has_user(who)) {
		t->runner_guessed = !is_trusted_user(t, who->uid);
		t->runner = t->runner_guessed ? who->uid : answer->owner;
		t->local = true;
	}
	if (t->trouble == KV_TROUBLE_REFUSED || t->trouble == KV_TROUBLE_UNKNOWN)
		t->trouble = KV_TROUBLE_NONE;
	t->greeted = true;
	t->who = *answer;
}

void kv__trust_pin(struct kv_trust *t, const struct net_who *who)
{
	if (net_public_is_set(&t->cluster))
		return;
	t->cluster = is_among_pins(t, &who->next_signer) ? who->next_signer : who->signer;
	t->learn(t, NULL);
}

/* Only from the first signer to the second: a node that lags still names the old key. */
bool kv__trust_follow(struct kv_trust *t, const struct net_who *who, const struct kv_who *answer)
{
	if (!net_public_same(&who->signer, &t->cluster) ||
	    !net_public_same(&who->next_signer, &answer->cluster) ||
	    net_public_same(&answer->cluster, &t->cluster))
		return false;
	t->former = t->cluster;
	t->cluster = answer->cluster;
	t->learn(t, NULL);
	return true;
}

bool kv__trust_layout(struct kv_trust *t, struct slice layout)
{
	bool believed = true;
	struct kv_layout l;

	if (kv_layout_decode(layout, &l) != 0)
		return true; /* the caller refuses it */
	for (uint32_t i = 0; i < t->pin_count && !net_public_is_set(&t->cluster); i++) {
		believed = memcmp(t->pins[i].cluster, l.cluster, sizeof(l.cluster)) != 0;
		if (!believed)
			t->cluster = t->pins[i].key;
	}
	if (believed)
		t->learn(t, &l);
	else
		t->greeted = false;
	kv_layout_release(&l);
	return believed;
}

void kv__trust_trouble(struct kv_trust *t, enum kv_trouble what, const char *address)
{
	if (what == KV_TROUBLE_UNKNOWN && t->trouble == KV_TROUBLE_REFUSED)
		return; /* another node knows better */
	t->trouble = what;
	snprintf(t->trouble_at, sizeof(t->trouble_at), "%s", address);
	t->troubled(t);
}
