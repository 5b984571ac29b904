import java.io.IOException;
import java.util.*;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import java.util.stream.*;
import org.apache.lucene.analysis.Analyzer;
import org.apache.lucene.analysis.cjk.CJKAnalyzer;
import org.apache.lucene.analysis.core.*;
import org.apache.lucene.analysis.custom.CustomAnalyzer;
import org.apache.lucene.analysis.en.EnglishAnalyzer;
import org.apache.lucene.analysis.standard.StandardAnalyzer;
import org.apache.lucene.analysis.tokenattributes.*;
import org.apache.lucene.document.*;
import org.apache.lucene.index.*;
import org.apache.lucene.queryparser.classic.*;
import org.apache.lucene.search.*;
import org.apache.lucene.store.ByteBuffersDirectory;

/**
 * Prints random indexes and queries with Lucene's results, as lines of JSON for src/shell/search/tests/lucene.rs. The arguments are a seed,
 * the count of indexes, and the documents in each. It avoids the differences that docs/guide/search.md lists.
 */
public class Oracle {
    static final String[] ANALYZERS =
        "standard-no-stop-words standard standard-folding simple stop whitespace keyword cjk english".split(" ");
    static final String[] FIELDS = {"t", "u"};
    static final String[] WORDS = ("cat car cart act Smith Smooth otter Otters ponies New York the an of it's www qa pa x ab TO thé café "
        + "Łódź lodz Tromsø Größe İstanbul ΟΔΟΣ Москва हिन्दी ยาไทย กา 北京 北京大学 南京 タワーへ行 서울시 ｶﾞｲﾄﾞ ＡＢ 🍕 👍🏽 🇩🇪 "
        + "👨\u200d👩\u200d👧 ❤\ufe0f #\ufe0f\u20e3 wi-fi a_b 3.14 1,000 m² 2020-01-05T10:30 me@example.org c++ a\u00a0b !!! "
        + "p".repeat(300)).split(" ");
    /** Pairs of a first and a last character. U+00B8 has become a letter since the Unicode version of Lucene 8. */
    static final int[] LATIN = " ~ ~azAZ09ÀſÀſẠỹ".codePoints().toArray();
    static final int[] SCRIPTS = " ~az\u00a0·¹ɏ\u0300\u030fΑΡαωАяאתءيअ्กฺเ๛ကၙកឳ‐‧ぁゖァヿ一丯가갯！～ｦﾟ😀🙄".codePoints().toArray();
    /** Regular expressions, the field `*`, malformed numbers and escapes, and fuzzy terms that are too long for Lucene. */
    static final Pattern AVOIDED = Pattern.compile(
        "(?<!\\\\)/|\\*\\s*:(?!\\*( |$))|\\^\\d*\\.(?!\\d)|\\^\\.|\\\\u(?!\\p{XDigit}{4})|~[-+.\\d]+[dfDF]|p{60}\\S* ?~");
    static Random random;
    static String[] vocabulary;
    static String name;

    public static void main(String[] arguments) throws IOException {
        random = new Random(Long.parseLong(arguments[0]));
        int size = Integer.parseInt(arguments[2]);
        for (int index = 0; index < Integer.parseInt(arguments[1]); index++) {
            name = ANALYZERS[index % ANALYZERS.length];
            vocabulary = Stream.generate(Oracle::anyWord).limit(3 + random.nextInt(10)).toArray(String[]::new);
            Analyzer analyzer = analyzer(name);
            System.out.println("{\"Index\":" + json(name) + "}");
            for (int count = 0; count < 2 * size; count++) printTerms(analyzer, count % 2 == 0 ? noise() : some(4, " ", Oracle::anyWord));
            var directory = new ByteBuffersDirectory();
            try (var writer = new IndexWriter(directory, new IndexWriterConfig(analyzer))) {
                for (int count = 0; count < size; count++) writer.addDocument(printDocument());
            }
            var searcher = new IndexSearcher(DirectoryReader.open(directory));
            Stream.generate(() -> random.nextInt(5) == 0 ? soup() : query(0))
                .filter(query -> !AVOIDED.matcher(query).find())
                .limit(4L * size)
                .forEach(query -> printQuery(searcher, query));
        }
    }

    static Analyzer analyzer(String name) throws IOException {
        return switch (name) {
            case "standard-no-stop-words" -> new StandardAnalyzer();
            case "standard" -> new StandardAnalyzer(EnglishAnalyzer.ENGLISH_STOP_WORDS_SET);
            case "standard-folding" -> CustomAnalyzer.builder().withTokenizer("standard")
                .addTokenFilter("lowercase").addTokenFilter("stop").addTokenFilter("asciiFolding").build();
            case "simple" -> new SimpleAnalyzer();
            case "stop" -> new StopAnalyzer(EnglishAnalyzer.ENGLISH_STOP_WORDS_SET);
            case "whitespace" -> new WhitespaceAnalyzer();
            case "keyword" -> new KeywordAnalyzer();
            case "cjk" -> new CJKAnalyzer();
            case "english" -> new EnglishAnalyzer();
            default -> throw new IllegalArgumentException(name);
        };
    }

    static void printTerms(Analyzer analyzer, String text) throws IOException {
        var terms = new ArrayList<String>();
        try (var stream = analyzer.tokenStream("t", text)) {
            stream.reset();
            for (int position = -1; stream.incrementToken(); ) {
                position += stream.getAttribute(PositionIncrementAttribute.class).getPositionIncrement();
                terms.add("[" + position + "," + json(stream.getAttribute(CharTermAttribute.class).toString()) + "]");
            }
        }
        System.out.println("{\"Terms\":[" + json(text) + "," + terms + "]}");
    }

    /** A field has at most 40 terms, up to which Lucene stores its length exactly. */
    static Document printDocument() {
        var document = new Document();
        var properties = new StringJoiner(",");
        for (String field : pick("t", "u", "t u", "t u").split(" ")) {
            String text = random.nextInt(15) == 0 ? "" : some(random.nextBoolean() ? 2 : 7, " ", Oracle::word);
            document.add(new TextField(field, text, Field.Store.NO));
            properties.add(json(field) + ":" + json(text));
        }
        System.out.println("{\"Document\":{" + properties + "}}");
        return document;
    }

    /** The hits of a refused query are null. So are the scores of phrases and fuzzy terms. */
    static void printQuery(IndexSearcher searcher, String text) {
        String option = random.nextInt(10) == 0 ? pick("standard", "whitespace", "keyword") : null, hits;
        try {
            Query query = new Parser(analyzer(option == null ? name : option)).parse(text);
            boolean hasScores = !text.contains("~") && !text.contains("\"");
            hits = Stream.of(searcher.search(query, Integer.MAX_VALUE).scoreDocs)
                .sorted(Comparator.comparing(hit -> hit.doc))
                .map(hit -> "[" + hit.doc + "," + (hasScores ? hit.score : "null") + "]")
                .toList().toString();
        } catch (ParseException | IllegalArgumentException refusal) {
            hits = "null";
        } catch (IOException error) {
            throw new java.io.UncheckedIOException(error);
        }
        System.out.println("{\"Query\":[" + json(text) + "," + (option == null ? "null" : json(option)) + "," + hits + "]}");
    }

    /** The parser as Neo4j configures it. */
    static class Parser extends MultiFieldQueryParser {
        Parser(Analyzer analyzer) {
            super(FIELDS, analyzer);
            setAllowLeadingWildcard(true);
        }

        /** Keeps the fields of a single term together. Else `otter of the AND heron` would need the otter in the last field. */
        @Override
        protected void addMultiTermClauses(List<BooleanClause> clauses, Query query) {
            if (query instanceof BooleanQuery group
                && group.clauses().get(0).getQuery() instanceof TermQuery first
                && group.clauses().get(1).getQuery() instanceof TermQuery second
                && !first.getTerm().field().equals(second.getTerm().field())) {
                clauses.add(new BooleanClause(query, BooleanClause.Occur.SHOULD));
            } else {
                super.addMultiTermClauses(clauses, query);
            }
        }
    }

    static String query(int depth) {
        var query = new StringBuilder(clause(depth));
        while (random.nextBoolean()) query.append(pick(" ", " ", " ", "\t", "\u3000", " AND ", " OR ", " && ", " || ")).append(clause(depth));
        return query.toString();
    }

    static String clause(int depth) {
        if (random.nextInt(40) == 0) return "*:*";
        String operand = switch (random.nextInt(depth < 2 ? 11 : 10)) {
            case 0, 1 -> '"' + some(4, " ", Oracle::word) + '"' + pick("", "", "~", "~1", " ~2", "~3", "~1.9", "~9", "^2~1");
            case 2 -> edited("", "a", "水") + pick("~", "~0", "~1", " ~2", "~3", "~0.5", "~0.7", "~0.8", "~1.0", "~1.5");
            case 3 -> edited("*", "?", "*?") + pick("", "*");
            case 4 -> pick("[", "{") + rangeEnd() + " TO " + rangeEnd() + pick("]", "}");
            case 5, 6 -> some(3, " ", () -> QueryParser.escape(word()));
            case 7 -> random.nextBoolean() ? word() : word().chars().limit(9).mapToObj("\\u%04x"::formatted).collect(Collectors.joining());
            case 10 -> "(" + query(depth + 1) + ")";
            default -> QueryParser.escape(word());
        };
        return rarely("+", "-", "NOT ", "!", "- ") + rarely("t:", "u:", "t : ", "other:") + operand + rarely("^2", "^0.5", " ^3", "^0");
    }

    /** Tokens in any order. */
    static String soup() {
        String[] tokens = "AND OR NOT && || + - ! ( ) : t: * ? ~ ~1 ^2 ^ \" \\ ] 1".split(" ");
        return some(6, "", () -> (random.nextBoolean() ? word() : pick(tokens)) + pick("", " "));
    }

    /** The start of a word, in which characters are replaced or swapped. */
    static String edited(String... replacements) {
        var parts = new ArrayList<>(word().codePoints().limit(20).mapToObj(c -> QueryParser.escape(Character.toString(c))).toList());
        for (int edits = 1 + random.nextInt(2); edits > 0; edits--) {
            int place = random.nextInt(parts.size());
            if (place > 0 && random.nextInt(4) == 0) Collections.swap(parts, place - 1, place);
            else parts.set(place, pick(replacements));
        }
        return String.join("", parts);
    }

    static String rangeEnd() {
        return pick("*", word(), word(), word(), '"' + some(2, " ", Oracle::word) + '"');
    }

    /** Random characters. The stemmers of English differ on them. */
    static String noise() {
        if (name.equals("english")) return anyWord();
        int[] ranges = name.equals("standard-folding") ? LATIN : SCRIPTS;
        return some(6, "", () -> {
            int range = 2 * random.nextInt(ranges.length / 2);
            return some(3, "", () -> Character.toString(random.nextInt(ranges[range], ranges[range + 1] + 1)));
        });
    }

    static String anyWord() {
        String word = pick(WORDS);
        return name.equals("standard-folding") && word.matches("ｶﾞｲﾄﾞ|a\u00a0b") ? anyWord() : word;
    }

    static String word() {
        return pick(vocabulary);
    }

    static String some(int most, String separator, Supplier<String> part) {
        return Stream.generate(part).limit(1 + random.nextInt(most)).collect(Collectors.joining(separator));
    }

    static String rarely(String... choices) {
        return random.nextInt(4) == 0 ? pick(choices) : "";
    }

    static String pick(String... choices) {
        return choices[random.nextInt(choices.length)];
    }

    static String json(String text) {
        return '"' + text.replace("\\", "\\\\").replace("\"", "\\\"").replace("\t", "\\t") + '"';
    }
}
