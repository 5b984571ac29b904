"""The seeded, skewed social graph. A change to the order of random draws changes the data, and so every figure."""

import itertools
import random
from collections.abc import Callable, Sequence

Row = tuple[int | str, ...]
Pair = tuple[int, int]
EdgeKind = tuple[str, str, str]  # type, label of start, label of end
Nodes = dict[str, Sequence[Row]]
Edges = dict[EdgeKind, Sequence[Row]]

NODES: dict[str, dict[str, type]] = {
    "City": {"id": int, "name": str},
    "Tag": {"id": int, "name": str},
    "Forum": {"id": int, "title": str},
    "Person": {"id": int, "name": str, "age": int, "born": int, "seen": int},
    "Post": {"id": int, "created": int, "chars": int, "content": str},
    "Reply": {"id": int, "created": int, "content": str},
}
INDEXES = [("Post", "created"), ("Person", "name"), ("Person", "born")]
DATED = {"KNOWS", "LIKES", "HAS_MEMBER"}  # types with the property `since`
SPAN = 10**9  # the range of timestamps
SYLLABLES = [c + v for c in "bdklmnrst" for v in "aeiou"]


def person_count(size: int) -> int:
    return size // 50


def generate(size: int, seed: int) -> tuple[Nodes, Edges]:
    """A graph of `size` relationships. It has no self-loops, and no parallel relationships of one type."""
    r = random.Random(seed)
    people = person_count(size)
    posts, replies, forums, tags, cities = 4 * people, 5 * people, people // 5, people // 4, max(5, people // 100)

    def word(syllables: int) -> str:
        return "".join(r.choices(SYLLABLES, k=syllables))

    def skewed(count: int, power: float, mixed: bool = True) -> Callable[[], int]:
        ids, weights = list(range(count)), list(itertools.accumulate((i + 1) ** -power for i in range(count)))
        if mixed:
            r.shuffle(ids)
        return lambda: r.choices(ids, cum_weights=weights)[0]

    def pairs(count: int, draw: Callable[[], Pair], mutual: bool = False) -> list[Pair]:
        found: dict[Pair, None] = {}
        while len(found) < count:
            a, b = draw()
            if not mutual or (a != b and (b, a) not in found):
                found[a, b] = None
        return list(found)

    def acquaintance() -> Pair:
        a = person()  # half of all acquaintances are near, which makes triangles
        start, end = r.sample([a, (a + r.randint(-25, 25)) % people if r.random() < 0.5 else person()], 2)
        return start, end

    words = [word(r.randint(1, 4)) for _ in range(2000)]
    nodes: Nodes = {
        "City": [(i, f"{word(3)}{i}") for i in range(cities)],
        "Tag": [(i, f"{word(3)}{i}") for i in range(tags)],
        "Forum": [(i, word(6)) for i in range(forums)],
        "Person": [(i, word(4), r.randint(18, 77), r.randrange(people), 0) for i in range(people)],
        "Post": [(i, r.randrange(SPAN), r.randrange(2000), " ".join(r.choices(words, k=12))) for i in range(posts)],
        "Reply": [(i, r.randrange(SPAN), " ".join(r.choices(words, k=5))) for i in range(replies)],
    }
    person, post, forum = skewed(people, 0.5), skewed(posts, 0.6), skewed(forums, 0.5)
    tag, city = skewed(tags, 1.2, mixed=False), skewed(cities, 0.8)  # tag 0 is the supernode
    knows = pairs(10 * people, acquaintance, mutual=True)
    friends: dict[int, list[int]] = {}
    for a, b in knows:
        friends.setdefault(a, []).append(b)
    authors, parents = [person() for _ in range(posts)], [post() for _ in range(replies)]
    repliers = [r.choice(friends.get(authors[p], [0])) if r.random() < 0.5 else person() for p in parents]
    edges: Edges = {
        ("LIVES_IN", "Person", "City"): [(i, city()) for i in range(people)],
        ("KNOWS", "Person", "Person"): knows,
        ("POSTED_BY", "Post", "Person"): list(enumerate(authors)),
        ("WRITTEN_BY", "Reply", "Person"): list(enumerate(repliers)),
        ("REPLY_OF", "Reply", "Post"): list(enumerate(parents)),
        ("HAS_TAG", "Post", "Tag"): pairs(7 * people, lambda: (r.randrange(posts), tag())),
        ("LIKES", "Person", "Post"): pairs(9 * people, lambda: (person(), post())),
        ("HAS_MEMBER", "Forum", "Person"): pairs(5 * people, lambda: (forum(), person())),
        ("HOLDS", "Forum", "Post"): [(forum(), i) for i in range(posts)],
    }
    return nodes, {k: [(*row, r.randrange(SPAN)) for row in rows] if k[0] in DATED else rows for k, rows in edges.items()}
