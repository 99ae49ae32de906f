/**
 * Regular expression for a character that is invisible in displayed text: control and format characters, and line
 * separators. The joiners U+200C and U+200D are excluded, since some scripts need them within words.
 */
export const invisibleCharacter = "\\p{Cc}|(?![\\u200c\\u200d])\\p{Cf}|\\u2028|\\u2029";
