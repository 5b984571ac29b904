"""Real texts and their embeddings: the glosses of Princeton's WordNet 3.0, and all-MiniLM-L6-v2 in its ONNX form."""

import random
import sys
from pathlib import Path

import numpy as np
import numpy.typing as npt

MODEL = "Xenova/all-MiniLM-L6-v2"
BATCH = 128

Vectors = npt.NDArray[np.float32]


def glosses(wordnet: Path, count: int) -> list[str]:
    """Distinct definitions without their examples, in a fixed random order."""
    texts = set()
    for part in ["noun", "verb", "adj", "adv"]:
        for line in (wordnet / f"data.{part}").read_text().splitlines():
            if "|" in line and not line.startswith(" "):
                texts.add(line.split("|", 1)[1].split('; "')[0].strip())
    if len(texts) < count:
        raise SystemExit(f"WordNet has only {len(texts)} glosses: ask for fewer entries")
    return random.Random(1).sample(sorted(texts), count)


def embeddings(texts: list[str], cache: Path) -> Vectors:
    """Unit vectors of 384 dimensions. Computing 100,000 takes about ten CPU minutes, so they are kept."""
    path = cache / f"embeddings-{len(texts)}.npy"
    if not path.exists():
        cache.mkdir(parents=True, exist_ok=True)
        np.save(path, embed(texts))
    vectors: Vectors = np.load(path)
    return vectors


def embed(texts: list[str]) -> Vectors:
    import onnxruntime  # type: ignore[import-not-found]
    from huggingface_hub import hf_hub_download  # type: ignore[import-not-found]
    from tokenizers import Tokenizer  # type: ignore[import-not-found]

    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.no_padding()
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    model = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"), options)
    by_length: dict[int, list[tuple[int, list[int]]]] = {}
    for place, text in enumerate(texts):
        tokens = tokenizer.encode(text).ids
        by_length.setdefault(len(tokens), []).append((place, tokens))
    vectors, done = np.zeros((len(texts), 384), np.float32), 0
    for group in by_length.values():
        for start in range(0, len(group), BATCH):
            batch = group[start : start + BATCH]
            ids = np.array([tokens for _, tokens in batch], np.int64)
            inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}
            vectors[[place for place, _ in batch]] = model.run(None, inputs)[0].mean(axis=1)
        done += len(group)
        print(f"embedded {done} of {len(texts)} texts", file=sys.stderr)
    vectors /= np.linalg.norm(vectors, axis=1, keepdims=True)
    return vectors
