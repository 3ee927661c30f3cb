// Writes and reads text as programs for .NET Framework do. Each line of input gets one line of output. Fields are separated
// by tabs, and bodies are in Base64.
//
//     write FORM TEXT         prints the body type and the body
//     read READER TYPE BODY   prints the text, or "!" and the exception
using System;
using System.IO;
using System.Linq;
using System.Messaging;
using System.Runtime.Serialization.Json;
using System.Text;
using System.Xml;

public class Note
{
    public string Text;
}

static class Texts
{
    static void Main()
    {
        for (string line; (line = Console.ReadLine()) != null;)
        {
            string[] fields = line.Split('\t');
            if (fields[0] == "write")
            {
                Console.WriteLine(Write(fields[1], fields[2]));
                continue;
            }
            try
            {
                string text = Read(fields[1], int.Parse(fields[2]), Convert.FromBase64String(fields[3]));
                Console.WriteLine(text.Replace("\n", "\\n"));
            }
            catch (Exception error)
            {
                Console.WriteLine("!" + error.GetType().Name);
            }
        }
    }

    // A form is the way in which the text is sent, perhaps after "xml in" and the encoding that this XML declares.
    static string Write(string form, string text)
    {
        string[] words = form.Split(' ');
        if (words.Length > 1)
        {
            text = "<?xml version=\"1.0\" encoding=\"" + words[0] + "\"?><Note><Text>" + text + "</Text></Note>";
        }
        switch (words.Last())
        {
            case "XmlMessageFormatter": return Formatted(new XmlMessageFormatter(), 0, text);
            case "BinaryMessageFormatter": return Formatted(new BinaryMessageFormatter(), 768, text);
            case "BSTR": return Body(8, Encoding.Unicode.GetBytes(text));
            case "LPWSTR": return Body(31, Encoding.Unicode.GetBytes(text));
            case "LPSTR": return Body(30, Encoding.GetEncoding(text.Contains("Ч") ? 1251 : 1252).GetBytes(text));
            default:
                Encoding encoding = Encoding.GetEncoding(words.Last().Replace("+bom", ""));
                byte[] mark = form.EndsWith("+bom") ? encoding.GetPreamble() : new byte[0];
                return Body(0, mark.Concat(encoding.GetBytes(text)).ToArray());
        }
    }

    static string Formatted(IMessageFormatter formatter, int type, string text)
    {
        var message = new Message();
        formatter.Write(message, text);
        var bytes = new MemoryStream();
        message.BodyStream.Position = 0;
        message.BodyStream.CopyTo(bytes);
        return Body(type, bytes.ToArray());
    }

    static string Body(int type, byte[] body)
    {
        return type + "\t" + Convert.ToBase64String(body);
    }

    static string Read(string reader, int type, byte[] body)
    {
        var message = new Message { BodyStream = new MemoryStream(body) };
        switch (reader)
        {
            case "XmlMessageFormatter":
                return (string)new XmlMessageFormatter(new[] { typeof(string) }).Read(message);
            case "XmlMessageFormatter for a class":
                return ((Note)new XmlMessageFormatter(new[] { typeof(Note) }).Read(message)).Text;
            case "BinaryMessageFormatter":
                return (string)new BinaryMessageFormatter().Read(message);
            // Mono lacks this formatter. These are the encodings in Microsoft's documentation of its method Read.
            case "ActiveXMessageFormatter":
                if (type == 8 || type == 31) return Encoding.Unicode.GetString(body);
                if (type == 30) return Encoding.ASCII.GetString(body);
                throw new InvalidOperationException();
            case "XmlDocument":
                var document = new XmlDocument();
                document.Load(message.BodyStream);
                return document.DocumentElement.InnerText;
            case "JSON":
                return (string)new DataContractJsonSerializer(typeof(string))
                    .ReadObject(message.BodyStream);
            default:
                return new StreamReader(message.BodyStream, Encoding.GetEncoding(reader)).ReadToEnd();
        }
    }
}
