import java.util.LinkedHashSet;
import java.util.Random;
import java.util.Set;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import java.util.regex.PatternSyntaxException;

/**
 * Prints random patterns with Java's verdicts, for the tests in src/database/query/eval/regex. The arguments are a seed and a count:
 *
 * <pre>java tests/regex/Oracle.java 1 600 > tests/regex/java.tsv    # with Java 17</pre>
 *
 * A line has a pattern, then cells: "+text" matches, "-text" does not, and "!" means that the pattern is invalid.
 */
public class Oracle {
    static final String[] CHARACTERS =
        "a,b,A,B,c,k,1,_,-,.,&,],^,<, ,\t,\n,\r,\r\n,\205,\240,\u00e9,\u00c9,\u03c3,\u03c2,\u03a3,\u0663,\u0301,\u2028,\ud83d\ude00"
            .split(",");
    static final String[] LITERALS =
        ("a b a b A c 1 _ - ] } < \u00e9 \u03a3 \\. \\< \\- \\n \\r \\t \\x41 \\x{1F600} \\u00c9 \\ud83d\\ude00 \\0141 \\cJ"
            + " \\Qa.\\E \\Q^\\E \\d \\D \\w \\W \\s \\S \\h \\H \\V \\pL").split(" ");
    static final String[] PROPERTIES =
        ("Lower Upper ASCII Alpha Digit Alnum Punct Graph Print Blank Cntrl XDigit Space Lu Ll LC Mn Zl IsL IsLatin sc=Greek"
            + " gc=Lu IsAlphabetic IsLowercase IsPunctuation IsWhite_Space IsHex_Digit IsAlnum javaLowerCase javaWhitespace"
            + " javaLetterOrDigit javaMirrored L1 LD").split(" ");
    static Random random;

    public static void main(String[] arguments) {
        random = new Random(Long.parseLong(arguments[0]));
        Set<String> patterns = new LinkedHashSet<>();
        while (patterns.size() < Integer.parseInt(arguments[1])) {
            patterns.add(random.nextInt(8) == 0 ? noise() : pick("", "(?" + flags() + ")") + sequence(2));
        }
        patterns.forEach(pattern -> System.out.println(encode(pattern) + verdicts(pattern)));
    }

    static String verdicts(String source) {
        Pattern pattern;
        try {
            pattern = Pattern.compile(source);
        } catch (PatternSyntaxException invalid) {
            return "\t!";
        }
        Set<String> matches = new LinkedHashSet<>(), others = new LinkedHashSet<>();
        String last = "";
        for (int attempt = 0; attempt < 600 && (matches.size() < 3 || others.size() < 3); attempt++) {
            // Near misses: once a text matches, half of the attempts change one of its characters.
            String text = !last.isEmpty() && random.nextBoolean()
                ? last.replaceFirst(pick("(?s).", "(?s).\\z", "\\z"), pick(CHARACTERS))
                : several(0, 4, () -> pick(pick("a", "b"), pick(CHARACTERS)));
            if (pattern.matcher(text).matches()) {
                last = text;
                if (matches.size() < 3) matches.add("\t+" + encode(text));
            } else if (others.size() < (matches.isEmpty() ? 1 : 3)) {
                others.add("\t-" + encode(text));
            }
        }
        return String.join("", matches) + String.join("", others);
    }

    static String sequence(int depth) {
        return several(1, 3, () -> switch (random.nextInt(depth > 0 ? 14 : 10)) {
            case 0 -> pick("^", "$", "$", "\\b", "\\B", "\\A", "\\z", "\\Z", "\\G", "\\R", "\\v", " ", "#c\n");
            case 1 -> pick("(?" + flags() + ")", "(.)\\1", "(a|b+)?.\\1", "(?<n>\\w)\\k<n>", "|");
            case 2 -> bracketed(1) + quantifier();
            case 3 -> property() + quantifier();
            case 4, 5 -> pick(LITERALS) + quantifier();
            case 6, 7, 8, 9 -> pick("a", "b", ".", "[\\s\\S]") + quantifier();
            case 10 -> pick("(?<=", "(?<!") + pick("a", "ab|b", "\\w{1,2}", "^", "\\s") + ")";
            default -> pick("(", "(?:", "(?>", "(?=", "(?!", "(?" + flags() + ":")
                + sequence(depth - 1) + pick("", "|" + sequence(depth - 1)) + ")" + quantifier();
        });
    }

    static String bracketed(int depth) {
        String items = several(1, 3, () -> pick(
            pick(LITERALS), pick("a-c", "A-Z", "\u00e0-\u00ff", " ", "."), depth > 0 ? bracketed(0) : property()));
        return pick("[", "[", "[^") + items + (depth > 0 ? pick("", "", "&&" + bracketed(0)) : "") + "]";
    }

    /** Mostly invalid syntax. */
    static String noise() {
        return several(1, 6, () -> pick("a b 1 ( ) (? [ ] [^ { } {1} , * + ? | - ^ $ \\ \\Q \\E \\x \\0 \\y : && <".split(" ")));
    }

    static String property() {
        return pick("\\p{", "\\p{", "\\P{") + pick(PROPERTIES) + "}";
    }

    static String flags() {
        return pick("i", "i", "iu", "s", "m", "ms", "d", "md", "x", "U", "iU", "-i", "s-m");
    }

    static String quantifier() {
        return pick("", pick("?", "*", "*", "+", "{2}", "{0,2}", "{1,}") + pick("", "", "", "?", "+"));
    }

    static String several(int min, int max, Supplier<String> part) {
        StringBuilder text = new StringBuilder();
        for (int count = random.nextInt(min, max + 1); count > 0; count--) text.append(part.get());
        return text.toString();
    }

    static String pick(String... choices) {
        return choices[random.nextInt(choices.length)];
    }

    static String encode(String text) {
        StringBuilder cell = new StringBuilder();
        text.codePoints().forEach(point -> cell.append(
            point > ' ' && point <= '~' && point != '%' ? Character.toString(point) : "%" + Integer.toHexString(point) + ";"));
        return cell.toString();
    }
}
